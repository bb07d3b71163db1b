"""The blocking interface. Its methods take their parameters and docstrings from those of `bruit.aio`."""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from functools import wraps
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from bruit import aio
from bruit._loop import loop_thread

P = ParamSpec("P")
T = TypeVar("T")
U = TypeVar("U")


def call(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]:
    @wraps(method)
    def blocking(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return loop_thread().run(lambda: method(self._inner, *args, **kwargs))

    return blocking


def block(
    method: Callable[Concatenate[Any, P], AbstractAsyncContextManager[T]], wrap: Callable[[T], U]
) -> Callable[Concatenate[Any, P], AbstractContextManager[U]]:
    @contextmanager
    @wraps(method)
    def blocking(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[U]:
        thread = loop_thread()
        manager = method(self._inner, *args, **kwargs)
        value = thread.run(manager.__aenter__)
        try:
            yield wrap(value)
        finally:
            thread.clean_up(lambda: manager.__aexit__(None, None, None))

    return blocking


def subscription(
    method: Callable[Concatenate[Any, P], AbstractAsyncContextManager[AsyncIterator[T]]],
) -> Callable[Concatenate[Any, P], AbstractContextManager[Iterator[T]]]:
    return block(method, Items)


class Items(Iterator[T]):
    def __init__(self, inner: AsyncIterator[T]) -> None:
        self._inner = inner
        self._thread = loop_thread()

    def __next__(self) -> T:
        try:
            return self._thread.run(self._inner.__anext__)
        except StopAsyncIteration:
            raise StopIteration from None


class Lock:
    """A held lock, whose renewals are read by a thread. A restart of the agent ends it."""

    def __init__(self, inner: aio.Lock) -> None:
        self.fence = inner.fence
        self._inner = inner
        self._thread = loop_thread()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def token(self) -> int | None:
        """Returns the fencing token, or None if the lock is lost. See `bruit.aio.Lock.token`."""
        return self._inner.token()

    def wait_lost(self) -> None:
        """Waits until the lock is lost or released."""
        self._thread.run(self._inner.wait_lost)

    def release(self) -> None:
        """Declares that the work has ended. Further calls have no effect."""
        self._thread.clean_up(self._inner.release)


class Registers:
    """Linearizable keys. After the refusal `outcome_unknown`, read the key to learn the result."""

    def __init__(self, agent: "Agent", fence: Lock | None) -> None:
        self._inner = agent._inner.registers(fence._inner if fence else None)

    get = call(aio.Registers.get)
    list = call(aio.Registers.list)
    watch = subscription(aio.Registers.watch)
    put = call(aio.Registers.put)
    delete = call(aio.Registers.delete)
    delete_prefix = call(aio.Registers.delete_prefix)
    write = call(aio.Registers.write)


class Agent:
    """The agent at a socket path. Each call opens its own connection, so threads may share this object.

    While the agent restarts, calls wait for it, for `reconnect_timeout` seconds, which may be `math.inf`.
    """

    def __init__(
        self, path: str | os.PathLike[str], *, reconnect_timeout: float = aio.RECONNECT_TIMEOUT
    ) -> None:
        self._inner: aio.Agent = aio.Agent(path, reconnect_timeout=reconnect_timeout)

    members = call(aio.Agent.members)
    broadcast = call(aio.Agent.broadcast)
    listen = subscription(aio.Agent.listen)
    get = call(aio.Agent.get)
    list = call(aio.Agent.list)
    put = call(aio.Agent.put)
    delete = call(aio.Agent.delete)
    write = call(aio.Agent.write)
    watch = subscription(aio.Agent.watch)
    publish = block(aio.Agent.publish, lambda publication: publication)
    live_views = subscription(aio.Agent.live_views)
    holder = call(aio.Agent.holder)
    lock = block(aio.Agent.lock, Lock)
    request = call(aio.Agent.request)

    def try_acquire(
        self, name: str, *, ttl_ms: int | None = None, watchdog_ms: int | None = None
    ) -> Lock | None:
        """Returns the lock if it is free, and None if it is busy. See `bruit.aio.Agent.try_acquire`."""
        lock = loop_thread().run(
            lambda: self._inner.try_acquire(name, ttl_ms=ttl_ms, watchdog_ms=watchdog_ms)
        )
        return Lock(lock) if lock else None

    def registers(self, fence: Lock | None = None) -> Registers:
        """Returns the registers. With a lock, requests fail as `fenced` once the lock has a later holder."""
        return Registers(self, fence)
