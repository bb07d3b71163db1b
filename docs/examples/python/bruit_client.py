"""A client for the control socket of a bruit agent, based only on docs/control-protocol.md.

It needs Python 3.10 or later, and no packages. Try it with a temporary agent:

    bruit agent --dev --control agent.sock &
    python3 bruit_client.py agent.sock
"""

import json
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

# The kind of a reply, and its body.
Reply = tuple[str, Any]

# In seconds. An agent that has just started may wait for 20 s before it responds.
RESPONSE_TIMEOUT = 30
RELEASE_TIMEOUT = 2

# Lock deadlines need a clock that keeps running during suspend. On macOS, CLOCK_MONOTONIC does.
CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class RefusedError(Exception):
    """The agent has refused a request. Match on `code`, because the text may change."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


class LockNotAcquiredError(Exception):
    """The wait has timed out, or the lock was lost before the work could start."""


@dataclass(frozen=True)
class Entry:
    """A value of the KV store, with the version for a conditional write."""

    value: bytes
    version: str


def decode(value: dict[str, str]) -> bytes:
    return value["text"].encode() if "text" in value else bytes.fromhex(value["hex"])


class Connection:
    """Sends and receives lines of JSON."""

    def __init__(self) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self._lines = self.socket.makefile("rb")

    def close(self) -> None:
        # The shutdown wakes a thread that is reading.
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self._lines.close()
        self.socket.close()

    def send(self, do: str, fields: dict[str, object]) -> None:
        self.socket.sendall(json.dumps({"do": do, **fields}).encode() + b"\n")

    def receive(self) -> Reply:
        line = self._lines.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the agent has closed the connection")

        response = json.loads(line)
        if "refused" in response:
            raise RefusedError(response.get("code", "failed"), response["refused"])
        [(kind, body)] = response["ok"].items()
        return kind, body

    def stream(self) -> Iterator[Reply]:
        """Yields replies without a timeout, until the agent stops."""
        self.socket.settimeout(None)
        while (reply := self.receive())[0] != "ended":
            yield reply
        raise ConnectionError("the agent has stopped")


class Lock:
    """A lock whose renewals are read by a thread."""

    def __init__(self, connection: Connection) -> None:
        """Waits until the lock that was requested on this connection is held."""
        self._connection = connection

        for kind, body in connection.stream():
            if kind == "locked":
                self._token = int(body["token"])
                self._accepted = time.clock_gettime(CLOCK)
                connection.send("accept_lock", {})
            elif kind == "lock_holds":
                self._deadline = self._accepted + body["deadline_ms"] / 1000
                break
            elif kind in ("lock_busy", "lock_lost"):
                raise LockNotAcquiredError(body["text"])

        self._reader = threading.Thread(target=self._read_renewals, daemon=True)
        self._reader.start()

    def token(self) -> int | None:
        """Returns the fencing token, or None if the lock is lost. Call it before each step of the work."""
        return self._token if time.clock_gettime(CLOCK) < self._deadline else None

    def release(self) -> None:
        with suppress(OSError):
            self._connection.send("release_lock", {})
        self._reader.join(RELEASE_TIMEOUT)
        self._deadline = 0

    def _read_renewals(self) -> None:
        with suppress(OSError, RefusedError):
            for kind, body in self._connection.stream():
                if kind == "lock_holds" and self.token() is not None:
                    self._deadline = self._accepted + body["deadline_ms"] / 1000
                elif kind == "lock_lost":
                    self._deadline = 0
                elif kind == "done":
                    break
        self._deadline = 0


def snapshots(connection: Connection) -> Iterator[dict[str, bytes]]:
    """Applies the replies of a watch to a table, and yields a copy whenever the table is complete."""
    table: dict[str, bytes] = {}
    outstanding = 0

    for kind, body in connection.stream():
        if kind in ("initial", "missed_changes"):
            table.clear()
            outstanding = body["values"]
        elif kind == "kv_changed":
            outstanding = max(outstanding - 1, 0)
            if body["value"] is None:
                table.pop(body["key"], None)
            else:
                table[body["key"]] = decode(body["value"])
        else:
            continue

        if outstanding == 0:
            yield dict(table)


class Agent:
    """The agent at a socket path. Each call opens its own connection, so threads may share this object."""

    def __init__(self, path: str) -> None:
        self._path = path

    @contextmanager
    def _request(self, do: str, fields: dict[str, object]) -> Iterator[Connection]:
        with closing(Connection()) as connection:
            connection.socket.settimeout(RESPONSE_TIMEOUT)
            connection.socket.connect(self._path)
            connection.send("hello", {})
            connection.receive()

            connection.send(do, fields)
            yield connection

    def _call(self, do: str, **fields: object) -> Reply:
        with self._request(do, fields) as connection:
            return connection.receive()

    def members(self) -> dict[str, str]:
        """Returns the state of each member, by name."""
        _, members = self._call("members")
        return {member["name"]: member["state"] for member in members}

    def broadcast(self, topic: str, payload: bytes) -> None:
        self._call("broadcast", topic=topic, payload={"hex": payload.hex()})

    @contextmanager
    def listen(self, topic: str) -> Iterator[Iterator[bytes]]:
        """Subscribes to the payloads of a topic. This example skips the reports of lost broadcasts."""
        with self._request("listen", {"topic": topic}) as connection:
            connection.receive()
            yield (decode(body["payload"]) for kind, body in connection.stream() if kind == "delivered")

    def get(self, key: str) -> Entry | None:
        try:
            _, entry = self._call("kv_get", key=key)
        except RefusedError as error:
            if error.code == "not_found":
                return None
            raise
        return Entry(decode(entry["value"]), entry["version"])

    def put(self, key: str, value: bytes, *, ttl_ms: int | None = None, expect: str | None = None) -> None:
        """Writes a key. `expect` is the version that it must have, or "" if it must have no value."""
        write = {"key": key, "value": {"hex": value.hex()}, "ttl_ms": ttl_ms, "expect": expect}
        self._call("kv_write", writes=[write])

    def delete(self, key: str) -> None:
        self._call("kv_write", writes=[{"key": key}])

    @contextmanager
    def watch(self, prefix: str) -> Iterator[Iterator[dict[str, bytes]]]:
        """Subscribes to the keys with this prefix: their current values, and then those after each change."""
        with self._request("kv_watch", {"prefix": prefix, "initial": True}) as connection:
            connection.receive()
            yield snapshots(connection)

    @contextmanager
    def lock(self, name: str, *, wait_ms: int | None = None, ttl_ms: int | None = None) -> Iterator[Lock]:
        """Waits for a lock, and releases it at the end of the block."""
        with self._request(
            "lock", {"name": name, "try": False, "accept": True, "wait_ms": wait_ms, "ttl_ms": ttl_ms}
        ) as connection:
            lock = Lock(connection)
            try:
                yield lock
            finally:
                lock.release()


def main(path: str) -> None:
    agent = Agent(path)
    print("members:", agent.members())

    with agent.watch("flags/") as flags:
        print("flags before:", next(flags))
        agent.put("flags/dark", b"on")
        print("flags after:", next(flags))

    with agent.lock("report") as lock:
        for page in range(3):
            token = lock.token()
            if token is None:
                sys.exit("lost the lock")
            print(f"writing page {page} with fencing token {token}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(f"usage: {sys.argv[0]} SOCKET")
    main(sys.argv[1])
