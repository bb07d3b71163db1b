"""The values that calls return, and their JSON forms."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Entry:
    """A value of the KV store or of a register, with the version for a conditional write."""

    value: bytes
    version: str


class View(dict[str, dict[str, bytes]]):
    """The published values by key, for the name of each live member.

    `stale` is None if the view is current. Otherwise it gives the reason, and the view repeats the last one.
    """

    stale: str | None = None


class Snapshot(dict[str, Entry]):
    """The registers with a prefix, as of `version`.

    `changed` contains those that differ from the previous snapshot, with None for a deleted register.
    """

    version: str
    changed: dict[str, Entry | None]


def encode(value: bytes) -> dict[str, str]:
    return {"hex": memoryview(value).hex()}


def decode(value: dict[str, str]) -> bytes:
    return value["text"].encode() if "text" in value else bytes.fromhex(value["hex"])


def decode_entry(entry: Any) -> Entry:
    return Entry(decode(entry["value"]), entry["version"])


def decode_entries(entries: Any) -> dict[str, Entry]:
    return {entry["key"]: decode_entry(entry) for entry in entries}


def encode_writes(values: Mapping[str, bytes | None], expect: Mapping[str, str]) -> list[dict[str, object]]:
    """Returns the puts and deletes of an atomic write, each with its condition."""
    return [
        {"key": key, "value": None if value is None else encode(value), "expect": expect.get(key)}
        for key, value in values.items()
    ]
