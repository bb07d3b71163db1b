"""Acquires, keeps and releases a lock."""

import asyncio
import logging
import math
import os
import sys
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Self

from bruit._client import Client, closing_on_error
from bruit._connection import Connection, Request
from bruit._errors import AGENT_ERRORS, LockBusyError, LockNotAcquiredError
from bruit._retry import Backoff, Deadline, is_restart, retry

# In seconds. Without a confirmed release, the agent frees the lock after a third of its TTL.
RELEASE_TIMEOUT = 2

# Lock deadlines need a clock that keeps running during suspend, and that nobody can set. On macOS,
# CLOCK_MONOTONIC follows steps of the wall clock, even backwards.
if sys.platform == "darwin":
    CLOCK = time.CLOCK_MONOTONIC_RAW
else:
    CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

log = logging.getLogger("bruit")


def now() -> float:
    return time.clock_gettime(CLOCK)


@dataclass(frozen=True)
class LockOptions:
    name: str
    ttl_ms: int | None
    watchdog_ms: int | None

    def __post_init__(self) -> None:
        if self.watchdog_ms is not None and self.watchdog_ms <= 0:
            raise ValueError(f"watchdog_ms is {self.watchdog_ms}; pass a positive number, or None")


@dataclass(frozen=True)
class Grant:
    token: str
    accepted_at: float

    def deadline(self, lock_holds: Any) -> float:
        return self.accepted_at + float(lock_holds["deadline_ms"]) / 1000


class Lock:
    """A held lock, whose renewals are read by a task. A restart of the agent ends it."""

    def __init__(self, connection: Connection, options: LockOptions, grant: Grant, deadline: float) -> None:
        self.fence = {"lock": options.name, "token": grant.token}
        self._connection = connection
        self._grant = grant
        self._pid = os.getpid()
        self._deadline = deadline
        self._watchdog = math.inf if options.watchdog_ms is None else options.watchdog_ms / 1000
        self._watchdog_deadline = now() + self._watchdog
        # Never reset, so a late renewal cannot revive a token. `token` may run in any thread.
        self._has_ended = False
        self._is_released = False
        self._reader = asyncio.create_task(self._keep())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.release()

    def token(self) -> int | None:
        """Returns the fencing token, or None if the lock is lost. Call it before each step of the work.

        Each call restarts the watchdog.
        """
        # A forked child would not learn that its parent has released the lock.
        if self._pid != os.getpid():
            raise RuntimeError("lock used after a fork; create it in the child process")
        if self._remaining() == 0:
            return None
        self._watchdog_deadline = now() + self._watchdog
        return int(self._grant.token)

    async def wait_lost(self) -> None:
        """Waits until the lock is lost or released."""
        await asyncio.wait([self._reader])

    async def release(self) -> None:
        """Declares that the work has ended. Further calls have no effect."""
        if self._is_released:
            return
        self._is_released = True
        self._has_ended = True
        self._reader.cancel()

        with closing(self._connection), suppress(*AGENT_ERRORS):
            async with asyncio.timeout(RELEASE_TIMEOUT):
                await self._connection.send({"do": "release_lock"})
                await self.wait_lost()
                while (await self._connection.receive()).kind != "done":
                    pass

    def _remaining(self) -> float:
        remaining = min(self._deadline, self._watchdog_deadline) - now()
        if remaining <= 0:
            self._has_ended = True
        return 0 if self._has_ended else remaining

    async def _keep(self) -> None:
        try:
            reason = await self._read_renewals()
        except AGENT_ERRORS as error:
            reason = str(error)
        finally:
            self._has_ended = True
        log.warning("lock %r is lost: %s", self.fence["lock"], reason)

    async def _read_renewals(self) -> str:
        """Returns the reason for the loss."""
        while (remaining := self._remaining()) > 0:
            try:
                async with asyncio.timeout(remaining):
                    kind, body = await self._connection.receive()
            except TimeoutError:
                continue

            if kind == "lock_lost":
                return str(body["text"])
            if kind == "lock_holds" and self._remaining() > 0:
                self._deadline = self._grant.deadline(body)

        if self._deadline <= self._watchdog_deadline:
            return "no renewal was read before its deadline"

        # A release would declare that the work has ended, but the work may only be slow.
        self._connection.close()
        return f"the watchdog has expired, because token() was not called for {self._watchdog:g} s"


async def acquire(client: Client, options: LockOptions, wait_ms: int | None) -> Lock:
    deadline = Deadline(math.inf if wait_ms is None else wait_ms / 1000)
    backoff = Backoff()
    try:
        while True:
            # Each restart of the agent gets the whole timeout, however long the request has been queued.
            connection = await retry(client.connect, min(client.reconnect_timeout, deadline.remaining()))
            try:
                wait = {"try": False, "wait_ms": deadline.remaining_ms()}
                return await request_lock(connection, options, wait)
            except AGENT_ERRORS as error:
                if not is_restart(error) or deadline.remaining() == 0:
                    raise
            await asyncio.sleep(min(backoff.next_delay(), deadline.remaining()))
    except AGENT_ERRORS as error:
        if is_restart(error) and deadline.remaining() == 0:
            raise LockNotAcquiredError(str(error)) from error
        raise


async def try_acquire(client: Client, options: LockOptions) -> Lock | None:
    async def attempt() -> Lock:
        return await request_lock(await client.connect(), options, {"try": True})

    try:
        return await retry(attempt, client.reconnect_timeout)
    except LockBusyError:
        return None


async def request_lock(connection: Connection, options: LockOptions, wait: Request) -> Lock:
    request = {"do": "lock", "name": options.name, "accept": True, "ttl_ms": options.ttl_ms, **wait}
    with closing_on_error(connection):
        try:
            await connection.send(request)
            return await await_grant(connection, options)
        except (asyncio.CancelledError, LockNotAcquiredError):
            # No work has started, so the next holder need not wait for a grant that crosses the close.
            with suppress(OSError):
                await connection.send({"do": "release_lock"})
            raise


async def await_grant(connection: Connection, options: LockOptions) -> Lock:
    grant = None
    while True:
        kind, body = await connection.receive()
        if kind == "locked":
            grant = Grant(body["token"], accepted_at=now())
            await connection.send({"do": "accept_lock"})
        elif kind == "lock_holds" and grant is not None:
            return Lock(connection, options, grant, grant.deadline(body))
        elif kind == "lock_busy":
            raise LockBusyError(body["text"], body.get("retry_ms"))
        elif kind == "lock_lost":
            raise LockNotAcquiredError(body["text"])
