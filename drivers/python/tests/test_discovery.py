"""Publications and live views."""

import signal
import time

from bruit import Agent
from support import HOLD, AgentTest, MockTest, ok, read_until, refusal, wait_until

HERE = {"dev": {"svc/api": b"here"}}

LISTENING = ok("listening")
STALE = ok("stale", {"text": "isolated"})
EMPTY = ok("live_view", [])
FULL = ok("live_view", [{"name": "dev", "values": {"svc/api": {"text": "here"}}}])
OTHER = ok("live_view", [{"name": "other", "values": {"svc/api": {"text": "there"}}}])

PUBLISHER = """
import time, bruit
with bruit.Agent("agent.sock").publish("svc/api", b"here", ttl_ms=1000):
    print("published")
    time.sleep(60)
"""


class DiscoveryTest(AgentTest):
    def test_a_published_value_ends_with_its_block(self) -> None:
        with self.agent.live_views("svc/") as views:
            self.assertEqual(next(views), {})
            with self.agent.publish("svc/api", b"here"):
                self.assertEqual(next(views), HERE)
            self.assertEqual(next(views), {})

    def test_discovery_survives_an_outage_beyond_the_reconnect_timeout(self) -> None:
        agent = Agent(self.path, reconnect_timeout=0.05)
        with agent.publish("svc/api", b"here") as publication, agent.live_views("svc/") as views:
            self.assertEqual(next(views), HERE)

            for how in (signal.SIGKILL, signal.SIGTERM):
                self.stop(how)
                stale = next(views)
                self.assertEqual(stale, HERE)
                self.assertIsNotNone(stale.stale)
                wait_until(lambda: publication.error)

                time.sleep(0.2)
                self.start()
                current = next(views)
                self.assertEqual((current, current.stale), (HERE, None))
                wait_until(lambda: publication.error is None)

    def test_a_frozen_publisher_is_withdrawn_until_it_continues(self) -> None:
        publisher = self.spawn_python(PUBLISHER)
        read_until(publisher, "published")
        with self.agent.live_views("svc/") as views:
            self.assertEqual(next(views), HERE)
            publisher.send_signal(signal.SIGSTOP)
            self.assertEqual(next(views), {})
            publisher.send_signal(signal.SIGCONT)
            self.assertEqual(next(views), HERE)


class DiscoveryRepliesTest(MockTest):
    def test_a_publication_has_a_ttl_and_is_retried_after_any_refusal(self) -> None:
        published = ok("published")
        requests = self.serve(
            [published, ok("publication_holds"), ok("ended"), HOLD],
            [refusal("conflict", "permanent value")],
            [published, HOLD],
        )
        with self.assertLogs("bruit") as logs, self.agent.publish("svc/api", b"here") as publication:
            wait_until(lambda: len(requests) == 3 and publication.error is None)

        self.assertEqual([request["ttl_ms"] for request in requests], [10_000] * 3)
        self.assertIn("permanent value", logs.output[1])

    def test_an_isolated_agent_makes_the_last_view_stale(self) -> None:
        self.serve([refusal("not_ready")], [LISTENING, STALE, FULL, STALE, ok("unknown"), FULL, HOLD])
        with self.agent.live_views("svc/") as views:
            for stale in (None, "isolated", None):
                view = next(views)
                self.assertEqual((view, view.stale), (HERE, stale))
                view["dev"].clear()

    def test_a_value_that_returns_soon_after_a_restart_is_never_missing(self) -> None:
        self.serve([LISTENING, FULL, EMPTY], [refusal("not_ready")], [LISTENING, OTHER, FULL, OTHER, HOLD])
        with self.agent.live_views("svc/") as views:
            self.assertEqual([list(next(views)) for _ in range(4)], [["dev"], ["dev"], ["dev"], ["other"]])

    def test_a_value_that_does_not_return_after_a_restart_is_dropped(self) -> None:
        self.serve([LISTENING, FULL], [LISTENING, EMPTY, HOLD])
        with self.agent.live_views("svc/") as views:
            *_, last = (next(views) for _ in range(3))
        self.assertEqual((last, last.stale), ({}, None))
