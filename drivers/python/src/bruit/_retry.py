"""Which failures are retried, and when."""

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from bruit._errors import AGENT_ERRORS, RefusedError, ResponseLostError

T = TypeVar("T")

# In seconds. The agent is local, so attempts are cheap, and its clients should return soon after it does.
BACKOFF_MIN = 0.05
BACKOFF_MAX = 1.0


class Backoff:
    """Exponential backoff with jitter."""

    def __init__(self) -> None:
        self._ceiling = BACKOFF_MIN

    def next_delay(self) -> float:
        delay = random.uniform(self._ceiling / 2, self._ceiling)
        self._ceiling = min(self._ceiling * 2, BACKOFF_MAX)
        return delay


class Deadline:
    """The end of a wait, which may be infinite."""

    def __init__(self, seconds: float) -> None:
        self._end = time.monotonic() + seconds

    def remaining(self) -> float:
        return max(self._end - time.monotonic(), 0)

    def remaining_ms(self) -> int | None:
        """Returns the time for a field of a request: at least 1, or None if the wait is infinite."""
        return None if self._end == math.inf else max(math.ceil(self.remaining() * 1000), 1)


def is_restart(error: Exception) -> bool:
    """Returns whether a request has had no effect because the agent is stopping, absent or starting."""
    if isinstance(error, RefusedError):
        return error.code in ("stopping", "not_ready")
    if isinstance(error, ResponseLostError):
        return False
    # `BlockingIOError` means that the socket's backlog is full.
    return isinstance(error, ConnectionError | FileNotFoundError | BlockingIOError)


def is_temporary(error: Exception) -> bool:
    """Returns whether a subscription that the agent has accepted before can recover from this error."""
    if isinstance(error, RefusedError):
        return is_restart(error) or error.code in ("overloaded", "unavailable")
    return True


async def retry(
    attempt: Callable[[], Awaitable[T]],
    timeout: float,
    is_retried: Callable[[Exception], bool] = is_restart,
) -> T:
    """Repeats `attempt` with backoff. After `timeout` seconds, it raises the last error."""
    deadline = Deadline(timeout)
    backoff = Backoff()
    while True:
        try:
            return await attempt()
        except AGENT_ERRORS as error:
            if not is_retried(error) or deadline.remaining() == 0:
                raise
        await asyncio.sleep(min(backoff.next_delay(), deadline.remaining()))
