#!/usr/bin/env python3
"""Tests `election.confirm_roster` beside voters of 0.1.3. Usage: confirm_roster.py OLD_BINARY NEW_BINARY."""

import shutil
import sys
import time
from pathlib import Path

from agents import ENV, NAMES, Agent, cluster, until

# Three leases of the preset `local`, which is enough for an election.
ELECTION_SECONDS = 6


def wipe(agents: list[Agent], binary: Path) -> None:
    for agent in agents:
        agent.kill()
        shutil.rmtree(agent.directory / agent.name)
    for agent in agents:
        agent.start(binary)


def expect_leader(step: str, agents: list[Agent]) -> None:
    names = [agent.name for agent in agents]
    for agent in agents:
        agent.wait_until_healthy()
    until(step, lambda: all(agent.leader() in names for agent in agents))
    until(step, lambda: any(agent.call("token") for agent in agents))
    print(f"{step}: a leader is elected")


def expect_no_leader(step: str, wiped: list[Agent], survivor: Agent) -> None:
    until(step, lambda: all("roster unconfirmed" in agent.run("health").stdout for agent in wiped))

    deadline = time.monotonic() + ELECTION_SECONDS
    while time.monotonic() < deadline:
        assert not any(agent.call("token") for agent in [*wiped, survivor]), f"{step}: a member leads"
        time.sleep(0.1)

    for agent in [*wiped, survivor]:
        if agent.binary == wiped[0].binary:
            reason = agent.run("leader").stdout
            assert "--force" in reason, f"{step}: {agent.name} gives no remedy: {reason}"
    print(f"{step}: {wiped[0].run('health').stdout.strip()}")


def force_roster(agent: Agent) -> None:
    (agent.directory / "voters").write_text(",".join(NAMES))
    agent.run("roster", "set", "voters", "--force").check_returncode()


def wipe_one_voter(agents: list[Agent], old: Path, new: Path) -> None:
    first, second, third = agents
    wipe([first], new)
    expect_leader("old voters confirm a wiped voter", agents)
    third.kill()
    expect_leader("the confirmed voter counts", [first, second])

    wipe([first], new)
    expect_no_leader("one voter wiped and one down", [first], second)
    third.start(old)
    expect_leader("the old voter returns", agents)


def wipe_majority(step: str, agents: list[Agent], new: Path, author: Agent) -> None:
    *wiped, survivor = agents
    wipe(wiped, new)
    expect_no_leader(step, wiped, survivor)
    force_roster(author)
    expect_leader(f"{step}, forced on {author.name}", agents)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    # The old release only warns about this variable.
    ENV["BRUIT_CONFIRM_ROSTER"] = "true"
    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with cluster(old) as agents:
        expect_leader("all voters are old", agents)
        wipe_one_voter(agents, old, new)
        wipe_majority("two wiped beside an old voter", agents, new, author=agents[0])
        agents[2].restart(new)
        wipe_majority("two wiped beside an upgraded voter", agents, new, author=agents[2])

    with cluster(new) as agents:
        expect_leader("new cluster", agents)


if __name__ == "__main__":
    main()
