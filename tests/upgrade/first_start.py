#!/usr/bin/env python3
"""Starts new clusters of mixed releases. Usage: first_start.py OLD_BINARY NEW_BINARY."""

import os
import sys
from itertools import product
from pathlib import Path

from agents import ENV, NAMES, Agent, cluster, until


def assert_serves(agent: Agent) -> None:
    assert agent.run("lock", "job", "--wait", "50s", "--", "true").returncode == 0, "no lock is granted"
    until("the register is kept", lambda: agent.run("register", "get", "key").stdout.strip() == "kept")


def run(binaries: tuple[Path, ...], new: Path) -> None:
    with cluster(*binaries) as agents:
        until("the first write", lambda: agents[0].run("register", "put", "key", "kept").returncode == 0)
        assert_serves(agents[0])

        for agent in agents:
            agent.kill()
        for agent in agents:
            agent.start(new)
        for agent in agents:
            agent.wait_until_healthy()
        assert_serves(agents[0])


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = (Path(os.path.abspath(argument)) for argument in sys.argv[1:])

    ENV["BRUIT_PERSISTENT_VOTERS"] = "true"
    for binaries in product([old, new], repeat=len(NAMES)):
        run(binaries, new)
        print(*("old" if binary == old else "new" for binary in binaries), "passes")


if __name__ == "__main__":
    main()
