"""Cancellation, threads, forks and the exit of a process."""

import asyncio
import time

from bruit import aio
from support import TIMEOUT, AgentTest, in_thread, read_until

FORKS = """
import os, sys, warnings, bruit
warnings.simplefilter("ignore", DeprecationWarning)
agent = bruit.Agent("agent.sock")
with agent.lock("job") as lock:
    if os.fork() == 0:
        try:
            lock.token()
        except RuntimeError:
            agent.put("child", b"works")
        sys.exit()
    os.wait()
    print(agent.get("child").value, agent.try_acquire("job"), lock.token() is not None)
"""

EXITS_WITHIN_A_BLOCK = """
import bruit
def hold():
    with bruit.Agent("agent.sock").lock("job"):
        yield
holder = hold()
next(holder)
"""


class ConcurrencyTest(AgentTest):
    def test_a_subscription_survives_a_timeout(self) -> None:
        async def run() -> None:
            agent = aio.Agent(self.path)
            async with agent.watch("") as tables:
                await anext(tables)
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(anext(tables), 0.01)
                await agent.put("key", b"one")
                self.assertEqual(await anext(tables), {"key": b"one"})

        asyncio.run(run())

    def test_a_cancelled_holder_or_waiter_leaves_the_lock_free(self) -> None:
        async def hold(agent: aio.Agent) -> None:
            async with agent.lock("job") as lock:
                await lock.wait_lost()

        async def run() -> None:
            agent = aio.Agent(self.path)
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(asyncio.gather(hold(agent), hold(agent)), 0.2)
            # Without a release, the agent would keep the lock for 5 s.
            async with agent.lock("job", wait_ms=2_000) as lock:
                self.assertIsNotNone(lock.token())

        asyncio.run(run())

    def test_the_end_of_a_block_stops_an_iteration_in_another_thread(self) -> None:
        for is_reconnecting in (False, True):
            with self.agent.listen("news") as payloads:
                reader = in_thread(lambda: list(payloads))
                if is_reconnecting:
                    self.stop()
                time.sleep(0.05)
            self.assertEqual(reader.result(TIMEOUT), [])

    def test_a_forked_child_can_make_calls_but_neither_holds_nor_releases_the_lock(self) -> None:
        read_until(self.spawn_python(FORKS), "b'works' None True")

    def test_an_open_block_does_not_prevent_the_exit(self) -> None:
        self.assertEqual(self.spawn_python(EXITS_WITHIN_A_BLOCK).wait(TIMEOUT), 0)
