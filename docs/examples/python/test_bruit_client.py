"""Tests the example against real agents. The variable BRUIT is the path of the `bruit` command."""

import os
import signal
import subprocess
import tempfile
import time
import unittest

from bruit_client import Agent, Lock, LockNotAcquiredError, RefusedError, main

TTL_MS = 2_000


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = f"{directory.name}/agent.sock"
        self.agent = Agent(self.path)

        command = [os.environ.get("BRUIT", "bruit"), "agent", "--dev", "--control", self.path]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self.addCleanup(self.process.communicate)
        self.addCleanup(self.process.kill)
        assert self.process.stdout is not None
        self.assertIn(b"listening", self.process.stdout.readline())

    def await_loss(self, lock: Lock) -> None:
        """Waits for less than the default TTL of 15 s."""
        deadline = time.monotonic() + 8
        while lock.token() is not None:
            self.assertLess(time.monotonic(), deadline, "the token is still valid")
            time.sleep(0.02)

    def test_the_demonstration_runs(self) -> None:
        main(self.path)
        self.assertEqual(self.agent.members(), {"dev": "alive"})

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

        with self.assertRaises(RefusedError) as refusal:
            self.agent.put("key", b"three", expect=entry.version)
        self.assertEqual(refusal.exception.code, "conflict")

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


if __name__ == "__main__":
    unittest.main(buffer=True)
