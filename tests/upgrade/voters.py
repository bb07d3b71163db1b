#!/usr/bin/env python3
"""Upgrades under lock jobs. Usage: voters.py OLD_BINARY NEW_BINARY."""

import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from agents import Agent, cluster, until

# A job takes a kernel lock without waiting, so that an overlap shows, and appends its token.
JOB = 'flock -n job.lock sh -c "echo $BRUIT_TOKEN >> tokens; sleep 0.05" || echo overlap >> tokens'


def run_jobs(agent: Agent, has_ended: threading.Event) -> None:
    while not has_ended.is_set():
        try:
            agent.run("lock", "job", "--wait", "1s", "--", "sh", "-c", f"trap '' TERM; {JOB}")
        except subprocess.TimeoutExpired:
            continue
        time.sleep(0.05)


def read_tokens(agent: Agent) -> list[int]:
    path = agent.directory / "tokens"
    lines = path.read_text().split() if path.exists() else []
    assert "overlap" not in lines, "two jobs have overlapped"

    tokens = [int(line) for line in lines]
    assert tokens == sorted(set(tokens)), "a token has not increased"
    return tokens


def await_jobs(step: str, agents: list[Agent]) -> None:
    started = time.monotonic()
    before = len(read_tokens(agents[0]))
    until(step, lambda: len(read_tokens(agents[0])) > before)
    print(f"{step}: the next job ran after {time.monotonic() - started:.1f} s")

    for agent in agents:
        agent.wait_until_healthy()
    until(step, lambda: len(read_tokens(agents[0])) > before + 20)


def stop_and_start_all(agents: list[Agent]) -> None:
    for agent in agents:
        agent.process.terminate()
    # A second signal would interrupt the leave.
    for agent in agents:
        agent.wait_until_stopped()
    for agent in agents:
        agent.start(agent.binary)


def upgrade(old: Path, new: Path) -> None:
    has_ended = threading.Event()
    with cluster(old) as agents:
        for agent in agents:
            threading.Thread(target=run_jobs, args=(agent, has_ended), daemon=True).start()
        await_jobs("all start", agents)

        for index, agent in enumerate(agents):
            agent.stop()
            agent.start(new)
            await_jobs(f"{agent.name} restarts", agents)

            crashing = agents[(index + 1) % len(agents)]
            crashing.kill()
            crashing.start(crashing.binary)
            await_jobs(f"{crashing.name} crashes", agents)

            stop_and_start_all(agents)
            count = sum(agent.binary == new for agent in agents)
            await_jobs(f"all stop and start, {count} of them new", agents)

        has_ended.set()
        print(f"{len(read_tokens(agents[0]))} jobs ran, without an overlap")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = (Path(os.path.abspath(argument)) for argument in sys.argv[1:])
    upgrade(old, new)


if __name__ == "__main__":
    main()
