"""One connection to the control socket, which carries lines of JSON."""

import asyncio
import json
import socket
from collections.abc import Mapping
from typing import Any, NamedTuple

from bruit._errors import RefusedError

READ_BYTES = 64 << 10

Request = Mapping[str, object]


class Reply(NamedTuple):
    kind: str
    body: Any


class Connection:
    """Reads only on demand, so the backlog of a slow subscriber stays in the agent's bounded queue."""

    def __init__(self, path: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._buffer = bytearray()
        self._readable = asyncio.Event()

        # A Unix socket connects or fails immediately.
        self._socket = socket.socket(socket.AF_UNIX)
        try:
            self._socket.setblocking(False)
            self._socket.connect(path)
        except BaseException as error:
            if isinstance(error, OSError) and error.errno is not None:
                error.filename = path
            self._socket.close()
            raise

    def close(self) -> None:
        """Closes the socket. A pending `receive` fails."""
        self._stop_polling()
        self._socket.close()
        self._readable.set()

    async def send(self, request: Request) -> None:
        await self._loop.sock_sendall(self._socket, json.dumps(request).encode() + b"\n")

    async def receive(self) -> Reply:
        """Returns the next reply, or raises a refusal. Cancelling it loses no data."""
        response = json.loads(await self._read_line())
        if "refused" in response:
            raise RefusedError(response.get("code", "failed"), response["refused"], response.get("key"))

        [(kind, body)] = response["ok"].items()
        if kind == "ended":
            raise ConnectionError("the agent has ended the connection")
        return Reply(kind, body)

    async def _read_line(self) -> bytearray:
        searched = 0
        while (end := self._buffer.find(b"\n", searched)) < 0:
            searched = len(self._buffer)
            await self._wait_until_readable()
            data = self._socket.recv(READ_BYTES)
            if not data:
                raise ConnectionError("the agent has closed the connection")
            self._buffer += data

        line = self._buffer[:end]
        del self._buffer[: end + 1]
        return line

    async def _wait_until_readable(self) -> None:
        # `sock_recv` would drop the data that arrives together with a cancellation.
        self._readable.clear()
        self._loop.add_reader(self._socket.fileno(), self._readable.set)
        try:
            await self._readable.wait()
        finally:
            self._stop_polling()

    def _stop_polling(self) -> None:
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket.fileno())
