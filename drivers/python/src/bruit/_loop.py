"""The thread whose event loop serves the blocking interface."""

import asyncio
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")


class LoopThread:
    def __init__(self) -> None:
        self._pid = os.getpid()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="bruit", daemon=True)
        self._thread.start()

    def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Waits for the result. An interruption, such as Ctrl-C, cancels the work."""
        if self._pid != os.getpid():
            raise RuntimeError("lock or subscription used after a fork; create it in the child process")

        future = asyncio.run_coroutine_threadsafe(call(work), self._loop)
        try:
            return future.result()
        finally:
            future.cancel()

    def clean_up(self, work: Callable[[], Awaitable[object]]) -> None:
        """Runs work that ends a lock or subscription. Destructors may call this."""
        # A child must not release its parent's lock, and the thread no longer runs during finalization.
        if self._pid != os.getpid() or sys.is_finalizing():
            return

        if threading.current_thread() is self._thread:
            asyncio.run_coroutine_threadsafe(call(work), self._loop)
        else:
            self.run(work)


async def call(work: Callable[[], Awaitable[T]]) -> T:
    return await work()


# A thread does not survive a fork, so each process has its own. A child keeps the inherited entries, because
# their destructors would change the epoll instance that it shares with its parent.
threads: dict[int, LoopThread] = {}
starting: dict[int, threading.Lock] = {}


def loop_thread() -> LoopThread:
    """Returns the thread of this process, and starts it on first use."""
    pid = os.getpid()
    with starting.setdefault(pid, threading.Lock()):
        if pid not in threads:
            threads[pid] = LoopThread()
        return threads[pid]
