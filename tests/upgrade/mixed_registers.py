#!/usr/bin/env python3
"""Tests registers beside a release that lacks them. Usage: mixed_registers.py OLD_BINARY NEW_BINARY."""

import sys
from pathlib import Path
from typing import Any

from agents import Agent, cluster, until

EXIT_UNAVAILABLE = 4


def elect(leader: Agent, agents: list[Agent]) -> None:
    others = [agent for agent in agents if agent is not leader]
    for agent in others:
        agent.run("resign").check_returncode()
    until(f"{leader.name} leads", lambda: all(agent.leader() == leader.name for agent in agents))
    for agent in others:
        agent.run("elect").check_returncode()


def expect_success(step: str, clients: list[Agent]) -> None:
    for agent in clients:
        for request in [["put", step, agent.name], ["get", step]]:
            result = agent.run("register", *request)
            assert result.returncode == 0, f"{step}: {result}"
        assert result.stdout.strip() == agent.name, f"{step}: {result}"
    print(f"{step}: requests succeed")


def expect_refusal(step: str, clients: list[Agent], outdated: list[Agent]) -> None:
    """Checks that a write and a read fail, with a message that names the members to upgrade."""
    for agent in clients:
        for request in [["put", "refused", step], ["get", "refused"]]:
            result = agent.run("register", *request)
            assert result.returncode == EXIT_UNAVAILABLE, f"{step}: {result}"
            assert "upgrade" in result.stderr and agent.name not in result.stderr, f"{step}: {result}"
            assert all(member.name in result.stderr for member in outdated), f"{step}: {result}"
    print(f"{step}: {result.stderr.strip()}")


def snapshot(agent: Agent) -> Any:
    """Returns the keys, values and versions of all registers."""
    return until(f"{agent.name} lists", lambda: agent.call("register_list", prefix=""))["registers"]


def expect_contents(step: str, agents: list[Agent], expected: Any) -> None:
    for agent in agents:
        assert snapshot(agent) == expected, f"{step}: the registers have changed on {agent.name}"
    print(f"{step}: all {len(expected)} registers have kept their values and versions")


def first_upgrade(agents: list[Agent], new: Path) -> None:
    *upgraded, last = agents
    for agent in upgraded:
        agent.restart(new)

    elect(last, agents)
    expect_refusal("old leader, no registers yet", upgraded, [last])
    elect(upgraded[0], agents)
    expect_refusal("old voter, no registers yet", upgraded, [last])

    last.restart(new)
    expect_success("all upgraded", agents)
    assert [entry["key"] for entry in snapshot(last)] == ["all upgraded"], "a refused write took effect"


def fill(agent: Agent) -> None:
    """Writes enough for the voters to have both a snapshot and a log."""
    for number in range(200):
        assert agent.call("register_put", key=f"key-{number}", value={"text": f"{number:500}"})
    assert agent.call("register_delete", key="key-0")


def rolling_downgrade_and_upgrade(agents: list[Agent], old: Path, new: Path) -> None:
    first, second, third = agents
    third.restart(old)
    elect(first, agents)
    expect_success("old voter", [first, second])
    expected = snapshot(first)

    elect(third, agents)
    expect_refusal("old leader", [first, second], [third])
    second.restart(old)
    elect(first, agents)
    expect_refusal("two old voters", [first], [second, third])
    first.restart(old)

    # The third voter has missed writes, and returns first.
    for agent in reversed(agents):
        agent.restart(new)
    expect_contents("rolling downgrade and upgrade", agents, expected)


def simultaneous_downgrade_and_upgrade(agents: list[Agent], old: Path, new: Path) -> None:
    expect_success("upgraded again", agents)
    expected = snapshot(agents[0])

    for binary in [old, new]:
        for agent in agents:
            agent.kill()
        for agent in agents:
            agent.start(binary)
        for agent in agents:
            agent.wait_until_healthy()
    expect_contents("crash, downgrade and upgrade of all voters", agents, expected)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with cluster(old) as agents:
        first_upgrade(agents, new)
        fill(agents[0])
        rolling_downgrade_and_upgrade(agents, old, new)
        simultaneous_downgrade_and_upgrade(agents, old, new)


if __name__ == "__main__":
    main()
