"""What is repeated while the agent restarts, and how often."""

import time

from bruit import Agent, Entry, ResponseLostError
from support import TIMEOUT, AgentTest, MockTest, in_thread, ok, refusal

# Within 0.4 s, delays of at least 25, 50, 100 and 200 ms allow five attempts, and one at the deadline.
DURATION = 0.4
ATTEMPTS_MAX = 6


class RestartTest(AgentTest):
    def test_a_call_waits_for_a_restarting_agent(self) -> None:
        self.stop()
        write = in_thread(lambda: self.agent.registers().put("key", b"one"))
        time.sleep(0.1)
        self.start()
        version = write.result(TIMEOUT)
        self.assertEqual(self.agent.registers().get("key"), Entry(b"one", version))

    def test_calls_and_kv_watches_raise_if_the_agent_does_not_return(self) -> None:
        agent = Agent(self.path, reconnect_timeout=0.05)
        with agent.watch("") as tables:
            next(tables)
            self.stop()
            with self.assertRaises(ConnectionRefusedError):
                next(tables)
        with self.assertRaises(ConnectionRefusedError):
            agent.registers().put("key", b"one")


class RetryTest(MockTest):
    def test_a_lost_response_repeats_a_read_but_no_write(self) -> None:
        requests = self.serve([], [], [], [], [ok("members", [])])
        with self.assert_refused("outcome_unknown"):
            self.agent.registers().put("key", b"one")
        with self.assertRaises(ResponseLostError):
            self.agent.broadcast("news", b"one")
        with self.assertRaises(ResponseLostError):
            self.agent.put("key", b"one")
        self.assertEqual(self.agent.members(), {})

        names = [request["do"] for request in requests]
        self.assertEqual(names, ["register_put", "broadcast", "kv_write", "members", "members"])

    def test_a_call_backs_off(self) -> None:
        requests = self.serve(*[[refusal("not_ready")]] * (ATTEMPTS_MAX + 1))
        with self.assert_refused("not_ready"):
            Agent(self.path, reconnect_timeout=DURATION).members()
        self.assertLessEqual(len(requests), ATTEMPTS_MAX)

    def test_a_publication_backs_off_if_each_connection_ends_immediately(self) -> None:
        requests = self.serve(*[[ok("published")]] * (ATTEMPTS_MAX + 1))
        with self.agent.publish("key", b"one"):
            time.sleep(DURATION)
        self.assertLessEqual(len(requests), ATTEMPTS_MAX)
