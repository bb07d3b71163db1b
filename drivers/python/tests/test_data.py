"""The KV store and broadcasts."""

import signal

from bruit import Entry
from support import TIMEOUT, AgentTest, in_thread, wait_until


class DataTest(AgentTest):
    def test_an_outdated_version_is_a_conflict(self) -> None:
        self.assertIsNone(self.agent.get("key"))
        first = self.agent.put("key", b"one", expect="")
        second = self.agent.put("key", b"\xff", expect=first)

        with self.assert_refused("conflict"):
            self.agent.put("key", b"three", expect=first)
        with self.assert_refused("conflict"):
            self.agent.delete("key", expect=first)
        self.assertEqual(self.agent.get("key"), Entry(b"\xff", second))

    def test_a_write_changes_all_keys_or_none(self) -> None:
        version = self.agent.write({"a/1": b"one", "a/2": b"two", "b/1": b"other"})
        with self.assert_refused("conflict"):
            self.agent.write({"a/1": None, "a/2": None}, expect={"a/2": ""})
        with self.assertRaises(ValueError):
            self.agent.write({"a/1": None}, expect={"a/2": ""})

        self.agent.write({"a/2": None})
        self.assertEqual(self.agent.list("a/"), {"a/1": Entry(b"one", version)})

    def test_a_value_expires(self) -> None:
        self.agent.put("key", b"one", ttl_ms=50)
        wait_until(lambda: self.agent.get("key") is None)

    def test_an_oversized_request_is_refused_and_not_lost(self) -> None:
        with self.assert_refused("too_large"):
            self.agent.put("key", bytes(2 << 20))

    def test_a_watch_mirrors_its_prefix_across_restarts(self) -> None:
        self.agent.write({"a/1": b"x", "a/2": b"x", "b/1": b"x"})
        with self.agent.watch("a/") as tables:
            self.assertEqual(next(tables), {"a/1": b"x", "a/2": b"x"})
            self.agent.delete("a/1")
            self.assertEqual(next(tables), {"a/2": b"x"})

            for how in (signal.SIGTERM, signal.SIGKILL):
                self.restart(how)
                self.agent.put(f"a/{how.name}", b"x")
                self.assertEqual(next(tables), {f"a/{how.name}": b"x"})

    def test_a_listener_receives_only_its_topic(self) -> None:
        with self.agent.listen("news") as payloads:
            self.agent.broadcast("other", b"no")
            self.agent.broadcast("news", b"\xff")
            self.assertEqual(next(payloads), b"\xff")

    def test_a_listener_logs_a_restart_and_resumes(self) -> None:
        def has_received() -> bool:
            self.agent.broadcast("news", b"back")
            return received.done()

        with self.agent.listen("news") as payloads, self.assertLogs("bruit"):
            received = in_thread(lambda: next(payloads))
            self.restart()
            wait_until(has_received)
            self.assertEqual(received.result(TIMEOUT), b"back")
