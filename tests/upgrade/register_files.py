#!/usr/bin/env python3
"""Upgrades from 0.1.3 or later, and back, under writes. Usage: register_files.py OLD_BINARY NEW_BINARY."""

import itertools
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from agents import TIMEOUT, Agent, cluster, until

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


def register_files(agent: Agent) -> dict[str, bytes]:
    paths = (agent.directory / agent.name).glob("registers*")
    return {path.name: path.read_bytes() for path in paths if path.suffix != ".new"}


def has_first_log_format(binary: Path) -> bool:
    return "0.1.3" in subprocess.check_output([binary, "--version"], text=True).split()


def expect_refusal(agent: Agent, old: Path) -> None:
    """Checks that the old release neither uses nor changes what a crash of the new release has left."""
    before = register_files(agent)
    agent.start(old)
    assert agent.process.wait(TIMEOUT) != 0
    assert register_files(agent) == before, f"the old release has changed the files of {agent.name}"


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
        for step, binary in [("upgrade", new), ("downgrade", old)]:
            for agent in agents:
                agent.restart(binary)
                expect_no_loss(f"{step} of {agent.name}", agents, acknowledged)

        for agent in agents:
            agent.kill()
        start_all(agents, new)
        expect_no_loss("crash and upgrade of all voters", agents, acknowledged)

        for agent in agents:
            agent.kill()
        if has_first_log_format(old):
            for agent in agents:
                expect_refusal(agent, old)
        else:
            start_all(agents, old)
            expect_no_loss("crash and downgrade of all voters", agents, acknowledged)
            for agent in agents:
                agent.kill()
        start_all(agents, new)
        expect_no_loss("crash and return to the new release", agents, acknowledged)

        for agent in agents:
            agent.stop()
        start_all(agents, old)
        expect_no_loss("stop and downgrade of all voters", agents, acknowledged)


if __name__ == "__main__":
    main()
