"""Keeps a value published."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from bruit._client import Client
from bruit._errors import AGENT_ERRORS
from bruit._stream import Stream
from bruit._values import encode

log = logging.getLogger("bruit")


class Publication:
    """A published value. `error` is None while the agent has it, and otherwise gives the reason."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.error: str | None = None


@asynccontextmanager
async def publish(client: Client, key: str, value: bytes, ttl_ms: int) -> AsyncIterator[Publication]:
    request = {"do": "publish", "key": key, "value": encode(value), "ttl_ms": ttl_ms}

    # Without a timeout, the stream reports each failed attempt, so the publication shows the latest reason.
    async with Stream(client, request, reconnect_timeout=0) as stream:
        publication = Publication(key)
        keeper = asyncio.create_task(keep(publication, stream))
        try:
            yield publication
        finally:
            keeper.cancel()


async def keep(publication: Publication, stream: Stream) -> None:
    """Reads the agent's replies, which renews the TTL. The stream retries after any error."""
    while True:
        try:
            kind, body = await stream.receive()
        except AGENT_ERRORS as error:
            report(publication, str(error))
            continue

        if kind == "disconnected":
            report(publication, body["text"])
        elif kind == "reconnected":
            publication.error = None
            log.info("publication of %r is restored", publication.key)


def report(publication: Publication, error: str) -> None:
    if publication.error != error:
        log.warning("publication of %r is interrupted, retrying: %s", publication.key, error)
    publication.error = error
