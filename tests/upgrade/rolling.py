#!/usr/bin/env python3
"""Upgrades a cluster member by member, under every kind of load.

The load consists of KV writes, register writes, broadcasts, queries, locks and shards.

Usage: rolling.py OLD_BINARY NEW_BINARY

Each binary must be in its build directory, because the shard workers link the libraries there.
"""

import random
import subprocess
import sys
import threading
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from agents import ENV, NAMES, OPTIONS, TIMEOUT, Agent, cluster, until
from shards import link

SHARDS = 30
MEAN_PAUSE = 0.3  # Seconds between two operations of one kind on one agent.
# The number of operations of each kind that every agent must complete after each restart.
OPERATIONS_PER_STEP = 5
# The kernel refuses the `flock` if two jobs overlap.
EXIT_OVERLAP = 99
JOB = [*f"flock -n -E {EXIT_OVERLAP} tokens sh -c".split(), "echo $BRUIT_TOKEN >>tokens; sleep 0.1"]


class Workers:
    """One shard worker for each agent. All append to one log, which orders their lines."""

    def __init__(self, directory: Path, builds: list[Path]) -> None:
        self.log = directory / "shards.log"
        self.programs = {
            build: link(build, directory / f"worker-{index}") for index, build in enumerate(builds)
        }
        self.processes: dict[Agent, subprocess.Popen[bytes]] = {}

    def restart(self, agent: Agent) -> None:
        """Starts the agent's worker with the agent's release, after the previous worker has left."""
        if previous := self.processes.get(agent):
            previous.communicate(timeout=TIMEOUT)
            assert previous.returncode == 0, f"the worker of {agent.name} failed"

        program = self.programs[agent.binary.parent]
        command = [str(program), f"{agent.name}-worker", agent.addrs[agent.name], str(SHARDS)]
        env = {**ENV, "VOTERS": ",".join(NAMES)}
        with self.log.open("a") as log:
            self.processes[agent] = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=log)

    def changes(self) -> list[list[str]]:
        return [line.split() for line in self.log.read_text().split("\n")[:-1]]

    def are_balanced(self) -> bool:
        """Replays the log, and fails if a shard ever had two owners."""
        owners: dict[str, str] = {}
        for change, name, shard in self.changes():
            if change == "-":
                del owners[shard]
            else:
                assert shard not in owners, f"shard {shard} has two owners: {owners[shard]} and {name}"
                owners[shard] = name
        return list(Counter(owners.values()).values()) == [SHARDS // len(NAMES)] * len(NAMES)

    def kill(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


class Listener:
    """The broadcasts that one agent process must deliver, and those that it has delivered."""

    def __init__(self, agent: Agent) -> None:
        self.name = agent.name
        self.expected: list[str] = []
        self.delivered: list[str] = []
        self.replies = agent.stream("listen", topic="load")
        assert "listening" in next(self.replies)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        with suppress(OSError):
            for reply in self.replies:
                if "delivered" in reply:
                    self.delivered.append(reply["delivered"]["payload"]["text"])

    def check(self) -> None:
        expected = set(self.expected)
        until(f"{self.name} delivers all broadcasts", lambda: expected <= set(self.delivered))
        assert max(Counter(self.delivered).values()) == 1, f"{self.name} delivered a broadcast twice"


class Load:
    """Runs each operation continuously on each agent, even while that agent restarts."""

    def __init__(self, agents: list[Agent]) -> None:
        self.agents = agents
        self.listeners = {agent: Listener(agent) for agent in agents}
        self.restarting: Agent | None = None
        self.keys: list[str] = []
        self.registers: list[str] = []
        self.failures: list[str] = []
        self.stopped = threading.Event()

        self.operations: dict[Callable[[Agent], bool], str] = {
            self.write: "KV writes",
            self.put_register: "register writes",
            self.broadcast: "broadcasts",
            self.query: "queries",
            self.run_job: "jobs",
        }
        self.completed = {(operation, agent): 0 for operation in self.operations for agent in agents}
        for task in self.completed:
            threading.Thread(target=self.repeat, args=task, daemon=True).start()

    def repeat(self, operation: Callable[[Agent], bool], agent: Agent) -> None:
        while not self.stopped.wait(random.uniform(0, 2 * MEAN_PAUSE)):
            was_restarting = agent is self.restarting
            if operation(agent):
                self.completed[operation, agent] += 1
            elif not was_restarting and agent is not self.restarting:
                self.failures.append(f"{operation.__name__} failed on {agent.name}, which was running")

    def write(self, agent: Agent) -> bool:
        key = uuid.uuid4().hex
        if not agent.call("kv_write", writes=[{"key": key, "value": {"text": key}}]):
            return False
        self.keys.append(key)
        return True

    def put_register(self, agent: Agent) -> bool:
        key = uuid.uuid4().hex
        if not agent.call("register_put", key=key, value={"text": key}):
            return False
        self.registers.append(key)
        return True

    def query(self, agent: Agent) -> bool:
        """Succeeds if every agent responds, except for one that restarts meanwhile."""
        excused = {self.restarting}
        # A query to all members would wait for the shard workers, which never respond.
        targets = [f"--to={other.name}" for other in self.agents]
        responses = agent.run("query", "load", "--within", "10s", *targets).stdout.splitlines()
        excused.add(self.restarting)

        responders = {response.split()[0].rstrip(":") for response in responses if response.endswith("pong")}
        return all(other.name in responders or other in excused for other in self.agents)

    def broadcast(self, agent: Agent) -> bool:
        text = uuid.uuid4().hex
        listeners = list(self.listeners.values())
        if not agent.call("broadcast", topic="load", payload={"text": text}):
            return False
        for listener in listeners:
            listener.expected.append(text)
        return True

    def run_job(self, agent: Agent) -> bool:
        code = agent.run("lock", "job", "--", *JOB).returncode
        if code == EXIT_OVERLAP:
            self.failures.append(f"a job on {agent.name} overlapped another job")
        return code == 0

    def restart(self, agent: Agent, binary: Path) -> None:
        gate = agent.run("can-stop", "--wait", "50s")
        assert gate.returncode == 0, f"{agent.name} cannot stop: {gate.stdout}{gate.stderr}"

        self.restarting = agent
        agent.restart(binary)
        self.restarting = None
        self.listeners[agent] = Listener(agent)

    def check(self) -> None:
        targets = {task: count + OPERATIONS_PER_STEP for task, count in self.completed.items()}
        until(
            "all operations progress", lambda: all(self.completed[task] >= targets[task] for task in targets)
        )
        assert not self.failures, self.failures

        tokens = [int(token) for token in (self.agents[0].directory / "tokens").read_text().split()]
        assert tokens == sorted(set(tokens)), "the fencing tokens do not increase"

        keys = set(self.keys)
        until("all agents have all keys", lambda: all(keys <= intact_keys(agent) for agent in self.agents))
        registers = set(self.registers)
        listed = until("the registers are listed", lambda: self.agents[0].call("register_list", prefix=""))
        assert registers <= {entry["key"] for entry in listed["registers"]}, "a register write was lost"

        for listener in self.listeners.values():
            listener.check()

    def summary(self) -> str:
        totals = (
            f"{sum(self.completed[operation, agent] for agent in self.agents)} {name}"
            for operation, name in self.operations.items()
        )
        return ", ".join(totals)


def intact_keys(agent: Agent) -> set[str]:
    entries = agent.call("kv_list", prefix="").get("kv_entries", [])
    return {entry["key"] for entry in entries if entry["value"] == {"text": entry["key"]}}


def check(step: str, load: Load, workers: Workers) -> None:
    until("the shards are balanced", workers.are_balanced)
    load.check()
    print(f"{step}: {load.summary()} and {len(workers.changes())} shard events so far, no loss or overlap")


@contextmanager
def loaded_cluster(old: Path, new: Path, options: str = OPTIONS) -> Iterator[tuple[Load, Workers]]:
    """Runs agents and workers of the old release, under load."""
    with cluster(old, options=options) as agents, ExitStack() as stack:
        workers = Workers(agents[0].directory, [old.parent, new.parent])
        stack.callback(workers.kill)
        for agent in agents:
            workers.restart(agent)
        load = Load(agents)
        stack.callback(load.stopped.set)
        check("all old", load, workers)
        yield load, workers


def upgrade(load: Load, workers: Workers, new: Path) -> None:
    for agent in load.agents:
        changes = workers.changes()
        load.restart(agent, new)
        load.check()
        assert workers.changes() == changes, f"the restart of {agent.name} interrupted a shard"

        workers.restart(agent)
        check(f"{agent.name} upgraded, {agent.leader()} leads", load, workers)


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with loaded_cluster(old, new) as (load, workers):
        upgrade(load, workers, new)


if __name__ == "__main__":
    main()
