"""The exceptions of the package."""


class RefusedError(Exception):
    """The agent has refused a request. Match on `code`, because the text may change.

    After a `conflict` of `Registers.write`, `key` names the register or prefix whose condition has failed.
    """

    def __init__(self, code: str, text: str, key: str | None = None) -> None:
        super().__init__(text)
        self.code = code
        self.key = key


class LockNotAcquiredError(Exception):
    """The wait has timed out, or the lock was lost before the work could start.

    If the cause is a start-up wait of the cluster, `retry_ms` is the remaining time of that wait.
    """

    def __init__(self, text: str, retry_ms: int | None = None) -> None:
        super().__init__(text)
        self.retry_ms = retry_ms


class LockBusyError(LockNotAcquiredError):
    """The agent has ended the request with `lock_busy`."""


class ResponseLostError(ConnectionError):
    """A write was sent, but no response arrived. It may have taken effect, so it is not sent again."""


# All the ways in which the agent or its socket can make a request fail.
AGENT_ERRORS = (OSError, RefusedError)
