"""Requests to the owner of a shard."""

import math
from contextlib import closing

from bruit._client import Client, exchange, lost_response_as_outcome_unknown
from bruit._connection import Reply
from bruit._retry import Deadline, retry
from bruit._values import decode, encode

# In seconds. The agent's refusal after the timeout can prove that the request was never handled, so it gets
# time to arrive.
MARGIN = 2


async def request(client: Client, set: str, key: bytes, payload: bytes, timeout: float) -> bytes:
    if not 0 < timeout < math.inf:
        raise ValueError(f"timeout is {timeout}; pass a positive, finite number of seconds")
    deadline = Deadline(timeout)
    fields = {"do": "shard_request", "set": set, "key": encode(key), "payload": encode(payload)}

    async def attempt() -> Reply:
        with closing(await client.connect(deadline.remaining() + MARGIN)) as connection:
            timed = {**fields, "timeout_ms": deadline.remaining_ms()}
            return await exchange(connection, timed, deadline.remaining() + MARGIN)

    with lost_response_as_outcome_unknown():
        reply = await retry(attempt, min(timeout, client.reconnect_timeout))
    return decode(reply.body["payload"])
