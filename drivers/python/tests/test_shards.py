"""Requests to the owner of a shard. Only Rust programs own shards, so most responses come from a mock."""

from support import AgentTest, MockTest, ok, refusal


class UnknownSetTest(AgentTest):
    def test_a_set_that_no_member_has_opened_is_not_found(self) -> None:
        with self.assert_refused("not_found"):
            self.agent.request("orders", b"key", b"payload", timeout=1)


class ShardRepliesTest(MockTest):
    def test_a_request_returns_the_payload_and_shares_its_timeout_with_retries(self) -> None:
        requests = self.serve([refusal("not_ready")], [ok("shard_response", {"payload": {"hex": "ff"}})])
        self.assertEqual(self.agent.request("orders", b"k", b"p", timeout=5), b"\xff")

        first, second = (request.pop("timeout_ms") for request in requests)
        self.assertTrue(0 < second < first <= 5_000, (first, second))
        expected = {"do": "shard_request", "set": "orders", "key": {"hex": "6b"}, "payload": {"hex": "70"}}
        self.assertEqual(requests, [expected] * 2)

    def test_refusals_reach_the_caller(self) -> None:
        codes = ("unavailable", "overloaded", "outcome_unknown", "task_failed")
        self.serve(*([refusal(code)] for code in codes))
        for code in codes:
            with self.assert_refused(code):
                self.agent.request("orders", b"key", b"payload")

    def test_a_lost_response_is_an_unknown_outcome(self) -> None:
        self.serve([], [refusal("task_failed")])
        with self.assert_refused("outcome_unknown"):
            self.agent.request("orders", b"key", b"payload")
