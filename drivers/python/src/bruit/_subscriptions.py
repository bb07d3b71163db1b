"""Turns the replies of each kind of subscription into items.

The iterators are classes, because a cancellation, such as a timeout, would end an asynchronous generator.
"""

import asyncio
import logging
from abc import abstractmethod
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, TypeVar

from bruit._retry import BACKOFF_MAX, Deadline
from bruit._stream import Stream
from bruit._values import Entry, Snapshot, View, decode, decode_entries

T = TypeVar("T")

# In seconds. The publishers of a restarted agent return within one backoff; the rest is a margin.
REPUBLISH_GRACE = 2 * BACKOFF_MAX
# A leaving agent can drop its own values from the view just before it ends the subscription.
EMPTY_VIEW_GRACE = 0.5

log = logging.getLogger("bruit")


class Subscription(AsyncIterator[T]):
    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        # Several threads or tasks may share an iterator.
        self._reading = asyncio.Lock()

    async def __anext__(self) -> T:
        async with self._reading:
            return await self._read()

    @abstractmethod
    async def _read(self) -> T: ...


@asynccontextmanager
async def subscribe(
    stream: Stream, items: Callable[[Stream], Subscription[T]]
) -> AsyncIterator[AsyncIterator[T]]:
    async with stream:
        yield items(stream)


class Payloads(Subscription[bytes]):
    async def _read(self) -> bytes:
        while True:
            kind, body = await self._stream.receive()
            if kind == "delivered":
                return decode(body["payload"])
            if kind in ("lost", "possibly_lost", "missed", "disconnected"):
                log.warning("broadcasts may be missing: %s %s", kind, body)


class KvTables(Subscription[dict[str, bytes]]):
    def __init__(self, stream: Stream) -> None:
        super().__init__(stream)
        self._table: dict[str, bytes] = {}
        # The table is complete after this many more changes.
        self._outstanding = 0

    async def _read(self) -> dict[str, bytes]:
        while True:
            kind, body = await self._stream.receive()
            if kind in ("initial", "missed_changes"):
                self._table.clear()
                self._outstanding = body["values"]
            elif kind == "kv_changed":
                self._outstanding = max(self._outstanding - 1, 0)
                if body["value"] is None:
                    self._table.pop(body["key"], None)
                else:
                    self._table[body["key"]] = decode(body["value"])
            else:
                continue

            if self._outstanding == 0:
                return dict(self._table)


class RegisterSnapshots(Subscription[Snapshot | None]):
    def __init__(self, stream: Stream) -> None:
        super().__init__(stream)
        self._table: dict[str, Entry] = {}
        # The first changes on a connection put all registers, and omit those that were deleted before.
        self._is_first = True

    async def _read(self) -> Snapshot | None:
        while True:
            kind, body = await self._stream.receive()
            if kind == "register_changes":
                return self._apply(body)
            if kind == "reconnected":
                self._is_first = True
            elif kind in ("stale", "disconnected"):
                log.warning("register watch is stale: %s", body["text"])
                return None

    def _apply(self, changes: Any) -> Snapshot:
        put = decode_entries(changes["put"])
        deleted = self._table.keys() - put.keys() if self._is_first else changes["deleted"]
        self._is_first = False

        changed: dict[str, Entry | None] = {
            key: entry for key, entry in put.items() if self._table.get(key) != entry
        }
        self._table.update(put)
        for key in deleted:
            del self._table[key]
            changed[key] = None

        snapshot = Snapshot(self._table)
        snapshot.version = changes["version"]
        snapshot.changed = changed
        return snapshot


class LiveViews(Subscription[View]):
    """Withholds a view that omits a known value during a grace period, because a restart may be the cause.

    A grace period starts with a reconnect, and with an empty view.
    """

    def __init__(self, stream: Stream) -> None:
        super().__init__(stream)
        self._last: View | None = None
        self._withheld: View | None = None
        self._grace: Deadline | None = None

    async def _read(self) -> View:
        self._last = await self._read_view()
        # The caller may change its copy.
        return copy_view(self._last, self._last.stale)

    async def _read_view(self) -> View:
        while True:
            try:
                async with asyncio.timeout(None if self._withheld is None else self._grace_left()) as timer:
                    kind, body = await self._stream.receive()
            except TimeoutError:
                if self._withheld is None or not timer.expired():
                    raise
                return self._accept(self._withheld)

            if kind == "live_view":
                view = decode_view(body)
                if not view and self._grace_left() == 0:
                    self._grace = Deadline(EMPTY_VIEW_GRACE)
                if self._grace_left() == 0 or self._last is None or keys(view) >= keys(self._last):
                    return self._accept(view)
                self._withheld = view
            elif kind == "reconnected":
                self._grace = Deadline(REPUBLISH_GRACE)
            elif kind in ("stale", "disconnected"):
                self._withheld = None
                log.warning("live view is stale: %s", body["text"])
                if self._last is not None and self._last.stale is None:
                    return copy_view(self._last, body["text"])

    def _grace_left(self) -> float:
        return self._grace.remaining() if self._grace else 0

    def _accept(self, view: View) -> View:
        self._withheld = None
        self._grace = None
        return view


def decode_view(members: Any) -> View:
    return View(
        (member["name"], {key: decode(value) for key, value in member["values"].items()})
        for member in members
    )


def copy_view(view: View, stale: str | None) -> View:
    copy = View((name, dict(values)) for name, values in view.items())
    copy.stale = stale
    return copy


def keys(view: View) -> set[tuple[str, str]]:
    return {(name, key) for name, values in view.items() for key in values}
