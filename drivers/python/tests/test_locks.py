"""Locks."""

import signal
import time

from bruit import Agent, LockNotAcquiredError
from support import HOLD, TIMEOUT, AgentTest, MockTest, in_thread, ok, refusal, wait_until

TTL_MS = 1_500

LOCKED = ok("locked", {"lock": "job", "token": "7"})
HOLDS = ok("lock_holds", {"deadline_ms": 60_000})


class LocksTest(AgentTest):
    def test_a_lock_is_exclusive_and_renewed_until_its_release(self) -> None:
        with self.agent.lock("job", ttl_ms=TTL_MS) as lock:
            with self.assertRaises(LockNotAcquiredError), self.agent.lock("job", wait_ms=TTL_MS + 200):
                pass
            first = lock.token()
            assert first is not None
            self.assertEqual((self.agent.holder("job"), self.agent.holder("jo")), ("dev", None))
        self.assertIsNone(lock.token())

        with self.agent.lock("job", wait_ms=1_000) as lock:
            self.assertGreater(lock.token() or 0, first)

    def test_try_acquire_takes_only_a_free_lock(self) -> None:
        lock = self.agent.try_acquire("job")
        assert lock is not None
        with lock:
            self.assertIsNone(self.agent.try_acquire("job"))
            self.assertIsNotNone(lock.token())
        self.assertIsNone(lock.token())
        lock.release()

    def test_the_watchdog_passes_on_the_lock_once_the_token_is_unused(self) -> None:
        with self.agent.lock("job", ttl_ms=TTL_MS, watchdog_ms=500) as hung:
            for _ in range(14):
                time.sleep(0.05)
                self.assertIsNotNone(hung.token())

            with self.assertLogs("bruit") as logs, self.agent.lock("job", wait_ms=TIMEOUT * 1000):
                self.assertIsNone(hung.token())
            self.assertIn("watchdog", logs.output[0])

    def test_the_token_expires_while_the_agent_is_paused(self) -> None:
        with self.agent.lock("job", ttl_ms=TTL_MS) as lock:
            self.process.send_signal(signal.SIGSTOP)
            lock.wait_lost()
            self.process.send_signal(signal.SIGCONT)
            self.assertIsNone(lock.token())

    def test_a_restart_ends_a_held_lock_but_not_a_wait(self) -> None:
        def wait() -> int | None:
            with self.agent.lock("job") as lock:
                return lock.token()

        with self.agent.lock("job") as held:
            waiter = in_thread(wait)
            time.sleep(0.1)
            self.restart()
            self.assertIsNotNone(waiter.result(TIMEOUT))
            self.assertIsNone(held.token())

    def test_the_token_ends_when_the_agent_leaves(self) -> None:
        with self.agent.lock("job") as lock:
            self.process.terminate()
            wait_until(lambda: lock.token() is None)

    def test_a_wait_for_an_absent_agent_ends_with_the_shorter_timeout(self) -> None:
        self.stop()
        with self.assertRaises(LockNotAcquiredError), self.agent.lock("job", wait_ms=50):
            pass
        with self.assertRaises(ConnectionRefusedError), Agent(self.path, reconnect_timeout=0.05).lock("job"):
            pass


class LockRepliesTest(MockTest):
    def test_try_acquire_raises_unless_the_lock_is_busy(self) -> None:
        self.serve([refusal("not_ready")], [LOCKED, ok("lock_lost", {"text": "lost"}), HOLD])
        agent = Agent(self.path, reconnect_timeout=0)
        with self.assert_refused("not_ready"):
            agent.try_acquire("job")
        with self.assertRaises(LockNotAcquiredError):
            agent.try_acquire("job")

    def test_a_timeout_has_the_cause_and_the_remaining_start_up_wait(self) -> None:
        self.serve([ok("lock_busy", {"text": "start-up wait", "retry_ms": 900})])
        with self.assertRaisesRegex(LockNotAcquiredError, "start-up wait") as failure:
            with self.agent.lock("job", wait_ms=1_000):
                pass
        self.assertEqual(failure.exception.retry_ms, 900)

    def test_the_watchdog_does_not_declare_the_end_of_the_work(self) -> None:
        requests = self.serve([LOCKED, HOLDS, HOLD], [ok("members", [])])
        with self.agent.lock("job", watchdog_ms=50) as lock:
            lock.wait_lost()

        self.agent.members()
        self.assertEqual([request["do"] for request in requests], ["lock", "accept_lock", "members"])
