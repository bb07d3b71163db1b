"""The asyncio interface. The blocking interface runs this one in a thread."""

import math
import os
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from bruit import _locks, _publication, _shards
from bruit._client import Client
from bruit._locks import Lock, LockOptions
from bruit._publication import Publication
from bruit._registers import Registers
from bruit._stream import Stream
from bruit._subscriptions import KvTables, LiveViews, Payloads, subscribe
from bruit._values import Entry, View, decode_entries, encode, encode_writes

__all__ = ["Agent", "Lock", "Registers"]

# In seconds.
RECONNECT_TIMEOUT = 30
SHARD_TIMEOUT = 10

PUBLICATION_TTL_MS = 10_000


class Agent:
    """The agent at a socket path. Each call opens its own connection, so tasks may share this object.

    While the agent restarts, calls wait for it, for `reconnect_timeout` seconds, which may be `math.inf`.
    """

    def __init__(self, path: str | os.PathLike[str], *, reconnect_timeout: float = RECONNECT_TIMEOUT) -> None:
        self._client = Client(os.fspath(path), reconnect_timeout)

    async def members(self) -> dict[str, str]:
        """Returns the state of each member, by name."""
        return {member["name"]: member["state"] for member in await self._client.call("members")}

    async def broadcast(self, topic: str, payload: bytes) -> None:
        """Sends a payload to the listeners of a topic on all members."""
        await self._client.call("broadcast", topic=topic, payload=encode(payload))

    def listen(self, topic: str) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """Subscribes to the payloads of a topic. Gaps, such as that of a reconnect, are logged."""
        request = {"do": "listen", "topic": topic}
        return subscribe(Stream(self._client, request, self._client.reconnect_timeout), Payloads)

    async def get(self, key: str) -> Entry | None:
        """Returns a key of the KV store, or None if it has no value."""
        return await self._client.get("kv_get", key=key)

    async def list(self, prefix: str) -> dict[str, Entry]:
        """Returns the keys of the KV store with this prefix."""
        return decode_entries(await self._client.call("kv_list", prefix=prefix))

    async def put(
        self, key: str, value: bytes, *, ttl_ms: int | None = None, expect: str | None = None
    ) -> str:
        """Writes a key of the KV store, and returns its version.

        `expect` is the version that it must have in this agent's replica, or "" if it must have no value.
        """
        write = {"key": key, "value": encode(value), "ttl_ms": ttl_ms, "expect": expect}
        return await self._write([write])

    async def delete(self, key: str, *, expect: str | None = None) -> None:
        """Deletes a key of the KV store. `expect` is as in `put`."""
        await self._write([{"key": key, "value": None, "expect": expect}])

    async def write(
        self, values: Mapping[str, bytes | None], *, expect: Mapping[str, str] | None = None
    ) -> str:
        """Changes all these keys of the KV store or none, and returns their version. None deletes a key."""
        expect = expect or {}
        if unchanged := sorted(expect.keys() - values.keys()):
            raise ValueError(f"condition without a change for {unchanged}; only the registers support that")
        return await self._write(encode_writes(values, expect))

    async def _write(self, writes: object) -> str:
        return str((await self._client.call("kv_write", writes=writes))["version"])

    def watch(self, prefix: str) -> AbstractAsyncContextManager[AsyncIterator[dict[str, bytes]]]:
        """Subscribes to the KV keys with a prefix: their current values, and then those after each change."""
        request = {"do": "kv_watch", "prefix": prefix, "initial": True}
        return subscribe(Stream(self._client, request, self._client.reconnect_timeout), KvTables)

    def publish(
        self, key: str, value: bytes, *, ttl_ms: int = PUBLICATION_TTL_MS
    ) -> AbstractAsyncContextManager[Publication]:
        """Announces a value until this block or process ends.

        The agent withdraws the value if this process is frozen for `ttl_ms`. After that, and after a restart
        of the agent, the value is published again, with retries for ever.
        """
        return _publication.publish(self._client, key, value, ttl_ms)

    def live_views(self, prefix: str) -> AbstractAsyncContextManager[AsyncIterator[View]]:
        """Subscribes to the published values with this prefix, by the name of their live member.

        If the agent is absent or isolated, the last view is repeated once, with `stale` set. The subscription
        reconnects for ever.
        """
        return subscribe(Stream(self._client, {"do": "live_views", "prefix": prefix}, math.inf), LiveViews)

    async def holder(self, name: str) -> str | None:
        """Returns the name of the member that holds a lock. It can be outdated immediately."""
        entries = await self._client.call("locks", prefix=name)
        return next((entry["name"] for entry in entries if entry["lock"] == name and entry["token"]), None)

    @asynccontextmanager
    async def lock(
        self,
        name: str,
        *,
        wait_ms: int | None = None,
        ttl_ms: int | None = None,
        watchdog_ms: int | None = None,
    ) -> AsyncIterator[Lock]:
        """Waits for a lock, even across a restart of the agent, and releases it at the end of the block.

        With `watchdog_ms`, the lock is lost if `token` is not called for that long.
        """
        async with await _locks.acquire(
            self._client, LockOptions(name, ttl_ms, watchdog_ms), wait_ms
        ) as lock:
            yield lock

    async def try_acquire(
        self, name: str, *, ttl_ms: int | None = None, watchdog_ms: int | None = None
    ) -> Lock | None:
        """Returns the lock if it is free, and None if it is busy. Release it, or use it as a context manager.

        While no leader can decide, it retries for `reconnect_timeout`, and then raises `not_ready`.
        """
        return await _locks.try_acquire(self._client, LockOptions(name, ttl_ms, watchdog_ms))

    def registers(self, fence: Lock | None = None) -> Registers:
        """Returns the registers. With a lock, requests fail as `fenced` once the lock has a later holder."""
        return Registers(self._client, fence.fence if fence else None)

    async def request(self, set: str, key: bytes, payload: bytes, *, timeout: float = SHARD_TIMEOUT) -> bytes:
        """Sends a request to the owner of the key's shard in this set, and returns the response.

        The refusals `unavailable` and `overloaded` are safe to repeat. After `outcome_unknown`, the owner may
        have handled the request. `timeout` is in seconds, and includes the wait for a restarting agent.
        """
        return await _shards.request(self._client, set, key, payload, timeout)
