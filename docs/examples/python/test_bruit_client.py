"""Tests the example against real agents. The variable BRUIT is the path of the `bruit` command."""

import json
import os
import signal
import socket
import subprocess
import tempfile
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from bruit_client import Agent, Entry, Lock, LockNotAcquiredError, RefusedError, ResponseLostError, main

TTL_MS = 2_000


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = f"{directory.name}/agent.sock"
        self.agent = Agent(self.path)
        self.threads = ThreadPoolExecutor()
        self.start()

    def start(self) -> None:
        command = [os.environ.get("BRUIT", "bruit"), "agent", "--dev", "--control", self.path]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.addCleanup(self.process.communicate)
        self.addCleanup(self.process.kill)
        assert self.process.stdout is not None
        self.assertIn(b"listening", self.process.stdout.readline())

    def stop(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait()

    @contextmanager
    def assert_refused(self, code: str) -> Iterator[None]:
        with self.assertRaises(RefusedError) as refusal:
            yield
        self.assertEqual(refusal.exception.code, code)

    def await_loss(self, lock: Lock) -> None:
        """Waits for less than the default TTL of 15 s."""
        deadline = time.monotonic() + 8
        while lock.token() is not None:
            self.assertLess(time.monotonic(), deadline, "the token is still valid")
            time.sleep(0.02)

    def test_the_demonstration_runs(self) -> None:
        main(self.path)
        self.assertEqual(self.agent.members(), {"dev": "alive"})

    def test_the_demonstration_continues_from_its_checkpoint(self) -> None:
        self.agent.registers().put("report/pages", b"7")
        main(self.path)
        self.assertEqual(self.agent.registers().list("report/")["report/pages"].value, b"10")

    def test_a_listener_receives_only_its_topic(self) -> None:
        with self.agent.listen("news") as payloads:
            self.agent.broadcast("other", b"no")
            self.agent.broadcast("news", b"\xff")
            self.assertEqual(next(payloads), b"\xff")

    def test_an_outdated_version_is_a_conflict(self) -> None:
        self.assertIsNone(self.agent.get("key"))
        self.agent.put("key", b"one", expect="")
        entry = self.agent.get("key")
        assert entry is not None
        self.agent.put("key", b"two", expect=entry.version)

        with self.assert_refused("conflict"):
            self.agent.put("key", b"three", expect=entry.version)

    def test_a_register_changes_only_from_the_expected_version(self) -> None:
        registers = self.agent.registers()
        first = registers.put("a/1", b"one", expect="")
        second = registers.put("a/1", b"\xff", expect=first)
        registers.put("b/1", b"other")
        self.assertEqual(registers.list("a/"), {"a/1": Entry(b"\xff", second)})

        with self.assert_refused("conflict"):
            registers.delete("a/1", expect=first)
        registers.delete("a/1", expect=second)
        self.assertIsNone(registers.get("a/1"))

    def test_a_read_by_the_next_holder_fences_the_previous_one(self) -> None:
        with self.agent.lock("job") as lock:
            previous = self.agent.registers(fence=lock)
            version = previous.put("key", b"one")

        with self.agent.lock("job") as lock:
            self.assertEqual(self.agent.registers(fence=lock).get("key"), Entry(b"one", version))
            with self.assert_refused("fenced"):
                previous.put("key", b"late")

    def test_a_register_watch_shows_a_write_whole(self) -> None:
        registers = self.agent.registers()
        long = bytes(64 << 10)
        with registers.watch("a/") as snapshots:
            self.assertEqual(next(snapshots), {})
            version = registers.write({"a/1": b"one", "a/2": long, "a/3": None})
            self.assertEqual(next(snapshots), {"a/1": Entry(b"one", version), "a/2": Entry(long, version)})

        with self.assert_refused("conflict"):
            registers.write({"a/0": b"", "a/2": None}, expect={"a/2": ""})
        self.assertEqual(registers.list("a/", limit=1), {"a/1": Entry(b"one", version)})

    def test_a_published_value_ends_with_its_connection(self) -> None:
        with self.agent.live_views("svc/") as views:
            self.assertEqual(next(views), {})
            with self.agent.publish("svc/api", b"old"):
                self.assertEqual(next(views), {"dev": {"svc/api": b"old"}})
                with self.agent.publish("svc/api", b"new"):
                    self.assertEqual(next(views), {"dev": {"svc/api": b"new"}})
                self.assertEqual(next(views), {"dev": {"svc/api": b"old"}})
            self.assertEqual(next(views), {})

    def test_a_published_value_returns_after_a_restart(self) -> None:
        with self.agent.publish("svc/api", b"here"):
            self.stop(signal.SIGKILL)
            self.start()
            with self.agent.live_views("svc/") as views:
                self.assertEqual(next(filter(None, views)), {"dev": {"svc/api": b"here"}})

    def test_the_holder_of_a_lock_is_known(self) -> None:
        with self.agent.lock("job"):
            self.assertEqual((self.agent.holder("job"), self.agent.holder("jo")), ("dev", None))

    def test_a_watch_mirrors_its_prefix(self) -> None:
        for key in ("a/1", "a/2", "b/1"):
            self.agent.put(key, b"x")

        with self.agent.watch("a/") as tables:
            self.assertEqual(next(tables), {"a/1": b"x", "a/2": b"x"})
            self.agent.delete("a/1")
            self.assertEqual(next(tables), {"a/2": b"x"})

    def test_a_lock_is_exclusive_and_renewed_until_its_release(self) -> None:
        with self.agent.lock("job", ttl_ms=TTL_MS) as lock:
            with self.assertRaises(LockNotAcquiredError), self.agent.lock("job", wait_ms=TTL_MS + 200):
                pass
            first = lock.token()
            assert first is not None
        self.assertIsNone(lock.token())

        with self.agent.lock("job") as lock:
            self.assertGreater(lock.token() or 0, first)

    def test_the_token_ends_when_the_agent_leaves(self) -> None:
        with self.agent.lock("job") as lock:
            self.process.terminate()
            self.await_loss(lock)

    def test_the_token_ends_when_the_agent_crashes(self) -> None:
        with self.agent.lock("job") as lock:
            self.process.kill()
            self.await_loss(lock)

    def test_the_token_expires_while_the_agent_is_paused(self) -> None:
        with self.agent.lock("job", ttl_ms=TTL_MS) as lock:
            self.process.send_signal(signal.SIGSTOP)
            self.await_loss(lock)
            self.process.kill()

    def test_a_call_waits_for_a_restarting_agent(self) -> None:
        for how in (signal.SIGTERM, signal.SIGKILL):
            self.stop(how)
            write = self.threads.submit(self.agent.registers().put, "key", b"one")
            time.sleep(0.3)
            self.start()
            version = write.result(10)
            self.assertEqual(self.agent.registers().get("key"), Entry(b"one", version))

    def test_a_call_fails_if_the_agent_does_not_return(self) -> None:
        self.stop(signal.SIGKILL)
        with self.assertRaises(ConnectionRefusedError):
            Agent(self.path, reconnect_timeout=0.3).registers().put("key", b"one")

    def test_a_watch_replaces_its_table_after_a_restart(self) -> None:
        with self.agent.watch("") as tables:
            self.assertEqual(next(tables), {})
            for how in (signal.SIGTERM, signal.SIGKILL):
                # A temporary agent starts without keys.
                self.stop(how)
                self.start()
                self.agent.put(how.name, b"x")
                self.assertEqual(next(tables), {how.name: b"x"})

    def test_a_listener_resumes_after_a_restart(self) -> None:
        with self.agent.listen("news") as payloads:
            received = self.threads.submit(next, payloads)
            self.stop(signal.SIGTERM)
            self.start()

            deadline = time.monotonic() + 10
            while not received.done() and time.monotonic() < deadline:
                self.agent.broadcast("news", b"back")
                time.sleep(0.05)
            self.assertEqual(received.result(0), b"back")

    def test_a_restart_ends_a_held_lock_but_not_a_wait(self) -> None:
        def wait() -> int | None:
            with self.agent.lock("job", wait_ms=20_000) as lock:
                return lock.token()

        for how in (signal.SIGTERM, signal.SIGKILL):
            with self.agent.lock("job", ttl_ms=TTL_MS) as held:
                waiter = self.threads.submit(wait)
                time.sleep(0.3)
                self.stop(how)
                self.start()
                self.assertIsNotNone(waiter.result(20))
                self.assertIsNone(held.token())

    def test_a_lost_response_repeats_a_read_but_no_write(self) -> None:
        server = socket.socket(socket.AF_UNIX)
        self.addCleanup(server.close)
        server.bind(f"{self.path}.mock")
        server.listen()
        server.settimeout(10)

        def serve(response: bytes) -> str:
            """Serves one connection, and returns the name of its request."""
            with server.accept()[0] as client, client.makefile("rb") as lines:
                lines.readline()
                client.sendall(b'{"ok":{"hello":{}}}\n')
                request = json.loads(lines.readline())
                client.sendall(response)
                return str(request["do"])

        responses = [b"", b"", b"", b'{"ok":{"members":[]}}\n']
        requests = self.threads.submit(lambda: [serve(response) for response in responses])
        agent = Agent(f"{self.path}.mock")
        with self.assert_refused("outcome_unknown"):
            agent.registers().put("key", b"one")
        with self.assertRaises(ResponseLostError):
            agent.broadcast("news", b"one")

        self.assertEqual(agent.members(), {})
        self.assertEqual(requests.result(10), ["register_put", "broadcast", "members", "members"])


if __name__ == "__main__":
    unittest.main(buffer=True)
