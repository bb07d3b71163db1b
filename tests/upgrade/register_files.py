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

    with cluster(old) as agents, writers(agents) as acknowledged:
        expect_no_loss("old release", agents, acknowledged)
        for step in ["crash and upgrade of all voters", "crash of all upgraded voters"]:
            for agent in agents:
                agent.kill()
            start_all(agents, new)
            expect_no_loss(step, agents, acknowledged)


if __name__ == "__main__":
    main()
