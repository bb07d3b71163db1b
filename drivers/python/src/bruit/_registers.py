"""The registers."""

import math
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager

from bruit._client import Client, lost_response_as_outcome_unknown
from bruit._stream import Stream
from bruit._subscriptions import RegisterSnapshots, subscribe
from bruit._values import Entry, Snapshot, decode_entries, encode, encode_writes


class Registers:
    """Linearizable keys. After the refusal `outcome_unknown`, read the key to learn the result."""

    def __init__(self, client: Client, fence: Mapping[str, str] | None) -> None:
        self._client = client
        self._fence = fence

    async def get(self, key: str) -> Entry | None:
        """Returns a register, or None if it has no value."""
        return await self._client.get("register_get", key=key, fence=self._fence)

    async def list(
        self, prefix: str, *, limit: int | None = None, after: str | None = None
    ) -> dict[str, Entry]:
        """Returns an atomic snapshot of the registers with this prefix, ordered by key.

        For a page, pass its size as `limit`, and the last key of the previous page as `after`.
        """
        return decode_entries(
            await self._client.call(
                "register_list", prefix=prefix, limit=limit, after=after, fence=self._fence
            )
        )

    def watch(self, prefix: str) -> AbstractAsyncContextManager[AsyncIterator[Snapshot | None]]:
        """Subscribes to atomic snapshots of a prefix. None means that the last one may be stale.

        Only changes are transferred. The watch reconnects for ever.
        """
        request = {"do": "register_watch", "prefix": prefix, "changes": True}
        return subscribe(Stream(self._client, request, math.inf), RegisterSnapshots)

    async def put(self, key: str, value: bytes, *, expect: str | None = None) -> str:
        """Writes a register, and returns its version.

        `expect` is the version that it must have, or "" if it must have no value.
        """
        return await self._write("register_put", key=key, value=encode(value), expect=expect)

    async def delete(self, key: str, *, expect: str | None = None) -> None:
        """Deletes a register. `expect` is as in `put`."""
        await self._write("register_delete", key=key, expect=expect)

    async def delete_prefix(self, prefix: str) -> None:
        """Deletes all registers with this prefix atomically."""
        await self.write({}, delete_prefix=prefix)

    async def write(
        self,
        values: Mapping[str, bytes | None],
        *,
        expect: Mapping[str, str] | None = None,
        check_prefix: Mapping[str, Mapping[str, Entry]] | None = None,
        delete_prefix: str | Sequence[str] = (),
    ) -> str:
        """Changes all registers or none, and returns their version. None deletes a key.

        `expect` maps keys to conditions as in `put`, including keys that the write does not change.
        `check_prefix` maps prefixes to the results of `list`, which must still be current.
        `delete_prefix` names prefixes whose registers are deleted before the other changes.
        """
        expect = expect or {}
        prefixes = [delete_prefix] if isinstance(delete_prefix, str) else delete_prefix

        writes = encode_writes(values, expect)
        writes += [{"key": key, "check": True, "expect": expect[key]} for key in expect if key not in values]
        writes += [encode_prefix_check(prefix, listed) for prefix, listed in (check_prefix or {}).items()]
        writes += [{"key": prefix, "prefix": True, "value": None} for prefix in prefixes]
        return await self._write("register_write", writes=writes)

    async def _write(self, do: str, **fields: object) -> str:
        with lost_response_as_outcome_unknown():
            written = await self._client.call(do, fence=self._fence, **fields)
        return str(written["version"])


def encode_prefix_check(prefix: str, listed: Mapping[str, Entry]) -> dict[str, object]:
    versions = (entry.version for entry in listed.values())
    highest = max(versions, key=lambda version: [int(part) for part in version.split(".")], default="")
    return {"key": prefix, "prefix": True, "check": True, "count": len(listed), "expect": highest}
