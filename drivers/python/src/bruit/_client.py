"""Requests and their first replies. Each request has its own connection."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from bruit._connection import Connection, Reply, Request
from bruit._errors import RefusedError, ResponseLostError
from bruit._retry import retry
from bruit._values import Entry, decode_entry

# In seconds. An agent that has just started may wait for 20 s before it responds.
RESPONSE_TIMEOUT = 30
# A register request can take four times `registers.timeout`, which is 30 s with the preset `wan`.
REGISTER_TIMEOUT = 130

# The requests that must not be repeated if their response is lost.
WRITES = ("broadcast", "kv_write", "register_put", "register_delete", "register_write", "shard_request")


@dataclass(frozen=True)
class Client:
    path: str
    reconnect_timeout: float

    async def connect(self, timeout: float = RESPONSE_TIMEOUT) -> Connection:
        """Returns a connection on which the agent has responded, so a write is not sent to a dead agent."""
        connection = Connection(self.path)
        with closing_on_error(connection):
            await exchange(connection, {"do": "hello"}, timeout)
        return connection

    async def open(self, request: Request) -> tuple[Connection, Reply]:
        """Sends a request once, and returns the open connection and the first reply."""
        connection = await self.connect()
        with closing_on_error(connection):
            is_register = str(request["do"]).startswith("register_")
            reply = await exchange(connection, request, REGISTER_TIMEOUT if is_register else RESPONSE_TIMEOUT)
        return connection, reply

    async def call(self, do: str, **fields: object) -> Any:
        """Returns the body of the reply. Repeats the request only if it has had no effect."""
        connection, reply = await retry(lambda: self.open({"do": do, **fields}), self.reconnect_timeout)
        connection.close()
        return reply.body

    async def get(self, do: str, **fields: object) -> Entry | None:
        try:
            return decode_entry(await self.call(do, **fields))
        except RefusedError as error:
            if error.code == "not_found":
                return None
            raise


async def exchange(connection: Connection, request: Request, timeout: float) -> Reply:
    try:
        async with asyncio.timeout(timeout):
            # The agent closes the connection after some refusals, such as `too_large`. Read them anyway.
            with suppress(ConnectionError):
                await connection.send(request)
            return await connection.receive()
    except OSError as error:
        text = f"no response to {request['do']}: {str(error) or f'timed out after {timeout:g} s'}"
        if request["do"] in WRITES:
            raise ResponseLostError(text) from error
        if isinstance(error, TimeoutError):
            raise TimeoutError(text) from None
        raise


@contextmanager
def closing_on_error(connection: Connection) -> Iterator[None]:
    try:
        yield
    except BaseException:
        connection.close()
        raise


@contextmanager
def lost_response_as_outcome_unknown() -> Iterator[None]:
    """Gives the caller one error for an unknown outcome, wherever the response was lost."""
    try:
        yield
    except ResponseLostError as error:
        raise RefusedError("outcome_unknown", str(error)) from error
