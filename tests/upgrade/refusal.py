#!/usr/bin/env python3
"""Checks that a voter of a release before 0.2.0 is refused. Usage: refusal.py EARLIER_BINARY NEW_BINARY."""

import sys
from pathlib import Path

from agents import Agent, cluster, until


def is_granted(agent: Agent, wait: str) -> bool:
    return agent.run("lock", "job", "--wait", wait, "--", "true").returncode == 0


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    earlier, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with cluster(earlier) as agents:
        first, second, refused = agents
        until("the first write", lambda: first.run("register", "put", "key", "kept").returncode == 0)
        for agent in [first, second]:
            agent.stop()
        for agent in [first, second]:
            agent.start(new)

        log = first.directory / f"{first.name}.log"
        until("the warning names the remedy", lambda: "before 0.2.0" in log.read_text())
        until("the register is kept", lambda: first.run("register", "get", "key").stdout.strip() == "kept")
        assert is_granted(first, "50s"), "the two upgraded voters grant no lock"
        print(*(line for line in log.read_text().splitlines() if "before 0.2.0" in line), sep="\n")

        second.kill()
        until("the quorum ends", lambda: not is_granted(first, "3s"))
        assert not is_granted(first, "20s"), f"the vote of {refused.name} has counted"
        assert refused.process.poll() is None, "the earlier member must still run"
        print(f"{refused.name} runs, but has no vote")


if __name__ == "__main__":
    main()
