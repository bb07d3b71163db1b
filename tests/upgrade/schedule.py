#!/usr/bin/env python3
"""Upgrades the hosts of a schedule one by one, under the load and the shards of rolling.py.

Usage: schedule.py OLD_BINARY NEW_BINARY

Each binary must be in its build directory, because the shard workers link the libraries there.
"""

import subprocess
import sys
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

from agents import ENV, TIMEOUT, Agent, cluster, until
from rolling import EXIT_OVERLAP, Load, Workers, check

# Seconds. A handover takes less, so no run may be skipped.
PERIOD = 5
# A restart follows the start of a run, so it meets a running job if its host has the schedule.
WORK = "echo $BRUIT_DUE ${BRUIT_SINCE:-0} >>started; sleep 1; echo $BRUIT_DUE >>completed"
JOB = (
    f"flock -n -E {EXIT_OVERLAP} started sh -ec '{WORK}'; code=$?; "
    f"[ $code != {EXIT_OVERLAP} ] || touch overlap; exit $code"
)


class Schedulers:
    """One `bruit schedule` for each agent."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.processes: dict[Agent, subprocess.Popen[bytes]] = {}

    def restart(self, agent: Agent) -> None:
        """Starts the agent's scheduler with the agent's release, after the previous one has exited."""
        if previous := self.processes.get(agent):
            assert previous.poll() is None, f"the scheduler of {agent.name} has exited"
            previous.terminate()
            previous.wait(TIMEOUT)

        arguments = ["schedule", "report", f"--every={PERIOD}s", "--", "sh", "-c", JOB]
        command = [str(agent.binary), "--control", agent.control, *arguments]
        with open(self.directory / f"{agent.name}-schedule.log", "a") as log:
            self.processes[agent] = subprocess.Popen(command, cwd=self.directory, env=ENV, stderr=log)

    def read(self, name: str) -> list[list[int]]:
        file = self.directory / name
        lines = file.read_text().split("\n")[:-1] if file.exists() else []
        return [[int(word) for word in line.split()] for line in lines]

    def check(self) -> str:
        """Waits until a run with a new due time has started, and checks all earlier runs."""
        known = {due for due, _ in self.read("started")}
        until("the next run starts", lambda: {due for due, _ in self.read("started")} - known)
        assert not (self.directory / "overlap").exists(), "two runs overlapped"

        started = self.read("started")
        for (due, since), (next_due, next_since) in pairwise(started):
            assert due <= next_due and since <= next_since, "the record of the schedule went back"

        expected = set(range(started[0][0], started[-1][0], PERIOD))
        lost = expected - {due for (due,) in self.read("completed")}
        assert not lost, f"the runs that were due at {sorted(lost)} did not complete"
        return f"{len(expected)} runs in {len(started) - 1} attempts"

    def kill(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:])
    with cluster(old) as agents, ExitStack() as stack:
        workers = Workers(agents[0].directory, [old.parent, new.parent])
        stack.callback(workers.kill)
        schedulers = Schedulers(agents[0].directory)
        stack.callback(schedulers.kill)
        for agent in agents:
            workers.restart(agent)
            schedulers.restart(agent)

        load = Load(agents)
        stack.callback(load.stopped.set)
        check("all old", load, workers)
        schedulers.check()

        for agent in agents:
            load.restart(agent, new)
            schedulers.check()

            schedulers.restart(agent)
            workers.restart(agent)
            check(f"{agent.name} upgraded, {schedulers.check()}", load, workers)


if __name__ == "__main__":
    main()
