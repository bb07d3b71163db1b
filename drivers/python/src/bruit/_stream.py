"""The replies to a request that occupies its connection, across restarts of the agent."""

import asyncio
import time
from typing import Self

from bruit._client import Client
from bruit._connection import Connection, Reply, Request
from bruit._errors import AGENT_ERRORS
from bruit._retry import BACKOFF_MAX, Backoff, is_temporary, retry


class Stream:
    """Sends the request when it is entered, and again whenever the connection ends.

    It adds two kinds of replies to those of the agent: `disconnected`, with a `text`, and `reconnected`.
    """

    def __init__(self, client: Client, request: Request, reconnect_timeout: float) -> None:
        self._client = client
        self._request = request
        self._reconnect_timeout = reconnect_timeout
        # Spans connections, because an agent may accept each request and then end it immediately.
        self._backoff = Backoff()
        self._connected_at = 0.0
        # The connection, or the task that makes the next one. None if the stream is closed.
        self._state: Connection | asyncio.Task[Connection] | None = None

    async def __aenter__(self) -> Self:
        self._state = await retry(self._connect, self._client.reconnect_timeout)
        return self

    async def __aexit__(self, *_: object) -> None:
        state = self._state
        self._state = None
        if isinstance(state, Connection):
            state.close()
        elif state is not None:
            state.cancel()
            state.add_done_callback(discard)

    async def receive(self) -> Reply:
        """Returns the next reply, or raises `StopAsyncIteration` if the stream is closed.

        It raises an error that is permanent or lasts beyond the timeout. The stream is still usable after
        that, and after a cancellation.
        """
        try:
            if isinstance(self._state, Connection):
                return await self._state.receive()
            if self._state is not None:
                return await self._finish_reconnecting(self._state)
        except AGENT_ERRORS as error:
            if self._state is not None:
                was_connected = isinstance(self._state, Connection)
                self._start_reconnecting()
                if was_connected and is_temporary(error):
                    return Reply("disconnected", {"text": str(error)})
                raise
        raise StopAsyncIteration

    def _start_reconnecting(self) -> None:
        if isinstance(self._state, Connection):
            self._state.close()
            if time.monotonic() - self._connected_at > BACKOFF_MAX:
                self._backoff = Backoff()
        self._state = asyncio.create_task(self._reconnect())

    async def _finish_reconnecting(self, task: asyncio.Task[Connection]) -> Reply:
        # Unlike `await task`, this lets the task continue if the caller is cancelled.
        await asyncio.wait([task])
        if self._state is None:
            raise StopAsyncIteration
        self._state = task.result()
        return Reply("reconnected", {})

    async def _reconnect(self) -> Connection:
        await asyncio.sleep(self._backoff.next_delay())
        return await retry(self._connect, self._reconnect_timeout, is_temporary)

    async def _connect(self) -> Connection:
        connection, _ = await self._client.open(self._request)
        self._connected_at = time.monotonic()
        return connection


def discard(task: asyncio.Task[Connection]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().close()
