"""The registers."""

from bruit import Entry
from support import AgentTest


class RegistersTest(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.registers = self.agent.registers()

    def test_a_register_changes_only_from_the_expected_version(self) -> None:
        first = self.registers.put("key", b"one", expect="")
        second = self.registers.put("key", b"\xff", expect=first)
        with self.assert_refused("conflict"):
            self.registers.delete("key", expect=first)
        self.assertEqual(self.registers.get("key"), Entry(b"\xff", second))

        self.registers.delete("key", expect=second)
        self.assertIsNone(self.registers.get("key"))

    def test_a_check_guards_a_write_and_changes_nothing(self) -> None:
        version = self.registers.put("schema", b"7")
        with self.assert_refused("conflict", key="schema"):
            self.registers.write({"row": b"x"}, expect={"row": "", "schema": ""})

        self.registers.write({"row": b"x"}, expect={"row": "", "schema": version})
        self.assertEqual(self.registers.get("schema"), Entry(b"7", version))

    def test_a_prefix_check_fails_after_any_change(self) -> None:
        self.registers.write({"sum": b"0"}, check_prefix={"a/": {}})
        # The versions reach two digits, where their order differs from that of strings.
        for number in range(12):
            self.registers.put(f"a/{number}", b"x")
        listed = self.registers.list("a/")
        self.registers.write({"sum": b"12"}, check_prefix={"a/": listed})

        self.registers.delete("a/0")
        with self.assert_refused("conflict", key="a/"):
            self.registers.write({"sum": b"12"}, check_prefix={"a/": listed})

    def test_a_prefix_is_deleted_before_the_other_changes(self) -> None:
        self.registers.write({"a/1": b"", "ab": b"", "b/1": b"", "c/1": b""})
        self.registers.write({"a/2": b""}, delete_prefix=["a/", "b/"])
        self.assertEqual(list(self.registers.list("")), ["a/2", "ab", "c/1"])

        self.registers.delete_prefix("a/")
        self.assertEqual(list(self.registers.list("")), ["ab", "c/1"])

    def test_a_page_starts_after_the_previous_one(self) -> None:
        self.registers.write({"a/1": b"", "a/2": b"", "a/3": b"", "b/1": b""})
        self.assertEqual(list(self.registers.list("a/", limit=2)), ["a/1", "a/2"])
        self.assertEqual(list(self.registers.list("a/", limit=2, after="a/2")), ["a/3"])

    def test_a_read_by_the_next_holder_fences_the_previous_one(self) -> None:
        with self.agent.lock("job") as lock:
            previous = self.agent.registers(fence=lock)
            version = previous.put("key", b"one")

        with self.agent.lock("job") as lock:
            self.assertEqual(self.agent.registers(fence=lock).get("key"), Entry(b"one", version))
            with self.assert_refused("fenced"):
                previous.put("key", b"late")

    def test_a_watch_shows_each_write_whole_with_its_changes(self) -> None:
        long = bytes(64 << 10)
        kept = Entry(long, self.registers.write({"a/kept": long, "a/old": b""}))
        with self.registers.watch("a/") as snapshots:
            next(snapshots)
            new = Entry(b"x", self.registers.write({"a/new": b"x", "a/old": None}))
            snapshot = next(snapshots)

        assert snapshot is not None
        self.assertEqual(snapshot, {"a/kept": kept, "a/new": new})
        self.assertEqual(snapshot.changed, {"a/new": new, "a/old": None})
        self.assertEqual(snapshot.version, new.version)

    def test_a_watch_is_stale_during_a_restart_and_then_drops_lost_keys(self) -> None:
        self.registers.put("old", b"")
        with self.registers.watch("") as snapshots:
            next(snapshots)
            self.restart()
            new = Entry(b"x", self.registers.put("new", b"x"))
            self.assertIsNone(next(snapshots))
            snapshot = next(snapshots)

        assert snapshot is not None
        self.assertEqual(snapshot, {"new": new})
        self.assertEqual(snapshot.changed, {"new": new, "old": None})
