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
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

T = TypeVar("T")

# The kind of a reply, and its body.
Reply = tuple[str, Any]

# In seconds. An agent that has just started may wait for 20 s before it responds.
RESPONSE_TIMEOUT = 30
RELEASE_TIMEOUT = 2
RECONNECT_TIMEOUT = 30
RETRY_INTERVAL = 0.2
# A register request can take four times `registers.timeout`, which is 30 s with the preset `wan`.
REGISTER_TIMEOUT = 130

# The requests that must not be repeated if their response is lost.
WRITES = ("broadcast", "kv_write", "register_put", "register_delete", "register_write")

# Lock deadlines need a clock that keeps running during suspend, and that nobody can set. On macOS,
# CLOCK_MONOTONIC follows steps of the wall clock, even backwards.
if sys.platform == "darwin":
    CLOCK = time.CLOCK_MONOTONIC_RAW
else:
    CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class RefusedError(Exception):
    """The agent has refused a request. Match on `code`, because the text may change."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


class LockNotAcquiredError(Exception):
    """The wait has timed out, or the lock was lost before the work could start."""


class ResponseLostError(ConnectionError):
    """A write was sent, but no response arrived. It may have taken effect, so it is not sent again."""


@dataclass(frozen=True)
class Entry:
    """A value of the KV store or of a register, with the version for a conditional write."""

    value: bytes
    version: str


def decode(value: dict[str, str]) -> bytes:
    return value["text"].encode() if "text" in value else bytes.fromhex(value["hex"])


def decode_entry(entry: Any) -> Entry:
    return Entry(decode(entry["value"]), entry["version"])


def is_restart(error: BaseException) -> bool:
    """Returns whether the error means that the agent is stopping, absent, or still starting."""
    if isinstance(error, RefusedError):
        return error.code in ("stopping", "not_ready")
    return isinstance(error, ConnectionError | FileNotFoundError)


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
    """A lock whose renewals are read by a thread. A restart of the agent ends it."""

    def __init__(self, connection: Connection) -> None:
        """Waits until the lock that was requested on this connection is held."""
        self._connection = connection

        for kind, body in connection.stream():
            if kind == "locked":
                self._token = int(body["token"])
                self.fence = {"lock": body["lock"], "token": body["token"]}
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


def payloads(connection: Connection) -> Iterator[bytes]:
    return (decode(body["payload"]) for kind, body in connection.stream() if kind == "delivered")


def register_snapshots(connection: Connection) -> Iterator[dict[str, Entry] | None]:
    for kind, body in connection.stream():
        if kind == "registers":
            yield {entry["key"]: decode_entry(entry) for entry in body}
        elif kind == "stale":
            yield None


def endpoints(connection: Connection) -> Iterator[dict[str, dict[str, bytes]]]:
    for kind, body in connection.stream():
        if kind == "live_view":
            yield {
                member["name"]: {key: decode(value) for key, value in member["values"].items()}
                for member in body
            }


def nothing(connection: Connection) -> Iterator[None]:
    return (None for _ in connection.stream())


class Agent:
    """The agent at a socket path. Each call opens its own connection, so threads may share this object.

    While the agent restarts, calls and subscriptions wait for it, for `reconnect_timeout` seconds.
    """

    def __init__(self, path: str, *, reconnect_timeout: float = RECONNECT_TIMEOUT) -> None:
        self._path = path
        self._reconnect_timeout = reconnect_timeout

    def _connect(self) -> Connection:
        deadline = time.monotonic() + self._reconnect_timeout
        while True:
            connection = Connection()
            try:
                connection.socket.settimeout(RESPONSE_TIMEOUT)
                connection.socket.connect(self._path)
                connection.send("hello", {})
                connection.receive()
                return connection
            except BaseException as error:
                connection.close()
                if not is_restart(error) or time.monotonic() >= deadline:
                    raise
            time.sleep(RETRY_INTERVAL)

    def _request(self, do: str, fields: dict[str, object]) -> tuple[Connection, Reply]:
        """Returns the open connection and the first reply. Repeats only requests that have had no effect."""
        deadline = time.monotonic() + self._reconnect_timeout
        while True:
            connection = self._connect()
            try:
                if do.startswith("register_"):
                    connection.socket.settimeout(REGISTER_TIMEOUT)
                connection.send(do, fields)
                return connection, connection.receive()
            except BaseException as error:
                connection.close()
                if do in WRITES and isinstance(error, OSError):
                    raise ResponseLostError(f"no response to {do}: {error}") from error
                if not is_restart(error) or time.monotonic() >= deadline:
                    raise
            time.sleep(RETRY_INTERVAL)

    def _call(self, do: str, **fields: object) -> Reply:
        connection, reply = self._request(do, fields)
        connection.close()
        return reply

    def _get(self, do: str, **fields: object) -> Entry | None:
        try:
            _, entry = self._call(do, **fields)
        except RefusedError as error:
            if error.code == "not_found":
                return None
            raise
        return decode_entry(entry)

    @contextmanager
    def _subscribe(
        self, do: str, fields: dict[str, object], read: Callable[[Connection], Iterator[T]]
    ) -> Iterator[Iterator[T]]:
        """Subscribes now, and again whenever the iterator finds that the agent has stopped."""
        connection, _ = self._request(do, fields)
        is_open = True

        def items() -> Iterator[T]:
            nonlocal connection
            while is_open:
                try:
                    yield from read(connection)
                except (OSError, RefusedError) as error:
                    if not is_open or not is_restart(error):
                        raise
                connection.close()
                connection, _ = self._request(do, fields)
            connection.close()

        try:
            yield items()
        finally:
            is_open = False
            connection.close()

    def members(self) -> dict[str, str]:
        """Returns the state of each member, by name."""
        _, members = self._call("members")
        return {member["name"]: member["state"] for member in members}

    def broadcast(self, topic: str, payload: bytes) -> None:
        self._call("broadcast", topic=topic, payload={"hex": payload.hex()})

    def listen(self, topic: str) -> AbstractContextManager[Iterator[bytes]]:
        """Subscribes to the payloads of a topic.

        This example reports neither lost broadcasts nor those that it misses while it reconnects.
        """
        return self._subscribe("listen", {"topic": topic}, payloads)

    def get(self, key: str) -> Entry | None:
        return self._get("kv_get", key=key)

    def put(self, key: str, value: bytes, *, ttl_ms: int | None = None, expect: str | None = None) -> None:
        """Writes a key. `expect` is the version that it must have, or "" if it must have no value."""
        write = {"key": key, "value": {"hex": value.hex()}, "ttl_ms": ttl_ms, "expect": expect}
        self._call("kv_write", writes=[write])

    def delete(self, key: str) -> None:
        self._call("kv_write", writes=[{"key": key, "value": None}])

    def watch(self, prefix: str) -> AbstractContextManager[Iterator[dict[str, bytes]]]:
        """Subscribes to the keys with this prefix: their current values, and then those after each change."""
        return self._subscribe("kv_watch", {"prefix": prefix, "initial": True}, snapshots)

    @contextmanager
    def publish(self, key: str, value: bytes) -> Iterator[None]:
        """Announces a value until this block or process ends, and again after the agent's restart."""

        def keep(replies: Iterator[None]) -> None:
            with suppress(OSError, ValueError, RefusedError):
                for _ in replies:
                    pass

        with self._subscribe("publish", {"key": key, "value": {"hex": value.hex()}}, nothing) as replies:
            threading.Thread(target=keep, args=(replies,), daemon=True).start()
            yield

    def live_views(self, prefix: str) -> AbstractContextManager[Iterator[dict[str, dict[str, bytes]]]]:
        """Subscribes to the published values with this prefix, by the name of their live member."""
        return self._subscribe("live_views", {"prefix": prefix}, endpoints)

    def holder(self, name: str) -> str | None:
        """Returns the name of the member that holds a lock. It can be outdated at once."""
        _, entries = self._call("locks", prefix=name)
        return next((entry["name"] for entry in entries if entry["lock"] == name and entry["token"]), None)

    @contextmanager
    def lock(self, name: str, *, wait_ms: int | None = None, ttl_ms: int | None = None) -> Iterator[Lock]:
        """Waits for a lock, even across a restart of the agent, and releases it at the end of the block."""
        connection, lock = self._acquire(name, wait_ms, ttl_ms)
        with closing(connection):
            try:
                yield lock
            finally:
                lock.release()

    def _acquire(self, name: str, wait_ms: int | None, ttl_ms: int | None) -> tuple[Connection, Lock]:
        deadline = time.monotonic() + (wait_ms or 0) / 1000
        while True:
            connection = self._connect()
            try:
                connection.send(
                    "lock", {"name": name, "try": False, "accept": True, "wait_ms": wait_ms, "ttl_ms": ttl_ms}
                )
                return connection, Lock(connection)
            except BaseException as error:
                connection.close()
                if not is_restart(error):
                    raise
                if wait_ms is not None and time.monotonic() >= deadline:
                    raise LockNotAcquiredError(str(error)) from error

            time.sleep(RETRY_INTERVAL)
            if wait_ms is not None:
                wait_ms = max(round((deadline - time.monotonic()) * 1000), 1)

    def registers(self, fence: Lock | None = None) -> "Registers":
        """Returns the registers. With a lock, requests fail as `fenced` once the lock has a later holder."""
        return Registers(self, fence)


class Registers:
    """Linearizable keys. After the refusal `outcome_unknown`, read the key to learn the result."""

    def __init__(self, agent: Agent, fence: Lock | None) -> None:
        self._agent = agent
        self._fence = fence.fence if fence else None

    def get(self, key: str) -> Entry | None:
        return self._agent._get("register_get", key=key, fence=self._fence)

    def list(self, prefix: str, *, limit: int | None = None) -> dict[str, Entry]:
        """Returns an atomic snapshot of the registers with this prefix, or of the first `limit` ones."""
        _, entries = self._agent._call("register_list", prefix=prefix, limit=limit, fence=self._fence)
        return {entry["key"]: decode_entry(entry) for entry in entries}

    def watch(self, prefix: str) -> AbstractContextManager[Iterator[dict[str, Entry] | None]]:
        """Subscribes to atomic snapshots of a prefix. None means that the last one may be stale."""
        return self._agent._subscribe("register_watch", {"prefix": prefix}, register_snapshots)

    def write(self, values: dict[str, bytes | None], *, expect: dict[str, str] | None = None) -> str:
        """Changes all registers or none, and returns their version. None deletes a key."""
        conditions = expect or {}
        if not conditions.keys() <= values.keys():
            raise ValueError("a condition needs a change of its key")

        writes = [
            {
                "key": key,
                "value": None if value is None else {"hex": value.hex()},
                "expect": conditions.get(key),
            }
            for key, value in values.items()
        ]
        return self._write("register_write", writes=writes)

    def put(self, key: str, value: bytes, *, expect: str | None = None) -> str:
        """Writes a register, and returns its version. `expect` is as in `Agent.put`, but is atomic."""
        return self._write("register_put", key=key, value={"hex": value.hex()}, expect=expect)

    def delete(self, key: str, *, expect: str | None = None) -> None:
        self._write("register_delete", key=key, expect=expect)

    def _write(self, do: str, **fields: object) -> str:
        try:
            _, written = self._agent._call(do, fence=self._fence, **fields)
        except ResponseLostError as error:
            raise RefusedError("outcome_unknown", str(error)) from error
        return str(written["version"])


def main(path: str) -> None:
    agent = Agent(path)
    print("members:", agent.members())

    with agent.watch("flags/") as flags:
        print("flags before:", next(flags))
        agent.put("flags/dark", b"on")
        print("flags after:", next(flags))

    with agent.publish("svc/api", b"10.0.0.1:8080"), agent.live_views("svc/") as views:
        print("services:", next(views))

    with agent.registers().watch("config/") as configs:
        print("configuration before:", next(configs))
        agent.registers().write({"config/blue": b"90", "config/green": b"10"})
        print("configuration after:", next(configs))

    with agent.lock("report") as lock:
        print("the lock is held by", agent.holder("report"))

        # The checkpoint lets the next holder continue, and the fence keeps earlier holders from changing it.
        registers = agent.registers(fence=lock)
        checkpoint = registers.get("report/pages")
        first = int(checkpoint.value) if checkpoint else 0

        for page in range(first, first + 3):
            token = lock.token()
            if token is None:
                sys.exit("lost the lock")
            print(f"writing page {page} with fencing token {token}")
            registers.put("report/pages", str(page + 1).encode())


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(f"usage: {sys.argv[0]} SOCKET")
    main(sys.argv[1])
