#!/usr/bin/env python3
"""Upgrades the voters under register writes. Usage: register_files.py OLD_BINARY NEW_BINARY."""

import itertools
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from agents import Agent, cluster, until

WRITES_PER_STEP = 60


@contextmanager
def writers(agents: list[Agent]) -> Iterator[list[str]]:
    """Writes new keys through each agent, and yields the growing list of the acknowledged ones."""
    acknowledged: list[str] = []
    done = threading.Event()

    def write(agent: Agent) -> None:
        for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            key = f"{agent.name}-{number}"
            if agent.call("register_put", key=key, value={"text": key}):
                acknowledged.append(key)
            time.sleep(0.02)

    with ThreadPoolExecutor(len(agents)) as pool:
        results = pool.map(write, agents)
        try:
            yield acknowledged
        finally:
            done.set()
        list(results)


def expect_no_loss(step: str, agents: list[Agent], acknowledged: list[str]) -> None:
    count = len(acknowledged) + WRITES_PER_STEP
    until(f"{step}: writes continue", lambda: len(acknowledged) >= count)

    listed = until(f"{step}: a list", lambda: agents[0].call("register_list", prefix=""))["registers"]
    values = {register["key"]: register["value"]["text"] for register in listed}
    lost = [key for key in acknowledged[:count] if values.get(key) != key]
    assert not lost, f"{step}: lost {lost}"

    archived = list(agents[0].directory.glob("*/registers*.*.*"))
    assert not archived, f"{step}: files count as damaged or replaced: {archived}"
    print(f"{step}: all {count} acknowledged writes are present")


def expect_long_values_and_watches(step: str, agents: list[Agent]) -> None:
    """A long value works, unless its member and the leader run different releases. A watch always does."""
    leader = until(
        f"{step}: a leader", lambda: next((a for a in agents if a.name == agents[0].leader()), None)
    )
    assert leader is not None
    for agent in agents:
        value = f"{step} {agent.name} " + "v" * 5_000
        watch = agent.stream("register_watch", prefix="watched")
        result = agent.run("register", "put", "long", value)
        if agent.binary == leader.binary:
            assert agent.call("register_get", key="long")["register"]["value"]["text"] == value, result.stderr
        else:
            assert result.returncode == 4 and leader.name in result.stderr, result

        next(reply for reply in watch if "registers" in reply)
        assert leader.call("register_put", key="watched", value={"text": value[:100]})
        assert next(watch)["registers"][0]["value"]["text"] == value[:100]


def expect_concurrent_lists(step: str, agents: list[Agent]) -> None:
    """A leader of the old release keeps only one list for each member."""
    for agent in agents:
        with ThreadPoolExecutor(8) as pool:
            lists = [pool.submit(agent.call, "register_list", prefix="") for _ in range(8)]
        assert all("registers" in listed.result() for listed in lists), (
            f"{step}: a list of {agent.name} fails"
        )


def start_all(agents: list[Agent], binary: Path) -> None:
    for agent in agents:
        agent.start(binary)
    for agent in agents:
        agent.wait_until_healthy()


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with cluster(old) as agents, writers(agents) as acknowledged:
        expect_no_loss("old release", agents, acknowledged)
        for agent in agents:
            agent.restart(new)
            expect_no_loss(f"upgrade of {agent.name}", agents, acknowledged)
            expect_long_values_and_watches(f"upgrade of {agent.name}", agents)
            expect_concurrent_lists(f"upgrade of {agent.name}", agents)

    with cluster(old) as agents, writers(agents) as acknowledged:
        expect_no_loss("old release", agents, acknowledged)
        for step in ["crash and upgrade of all voters", "crash of all upgraded voters"]:
            for agent in agents:
                agent.kill()
            start_all(agents, new)
            expect_no_loss(step, agents, acknowledged)


if __name__ == "__main__":
    main()
