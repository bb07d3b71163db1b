#!/usr/bin/env python3
"""Upgrades workers under requests. Usage: shard_requests.py OLD_BUILD NEW_BUILD."""

import select
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from shards import LEASE, NAMES, Cluster, link


class Workers(Cluster):
    """Workers that send requests to each other."""

    def __init__(self, voter: Path, stack: ExitStack) -> None:
        super().__init__(voter, stack)
        self.takers: dict[str, str] = {}
        self.refused: set[str] = set()
        self.results: Counter[str] = Counter()

    def start(self, name: str, program: Path) -> None:
        self.workers[name] = self.spawn([str(program), program.name, name, self.seed])

    def watch(self, step: str, leases: int) -> None:
        """Checks every request that is taken or ends after one change."""
        results: Counter[str] = Counter()
        end = time.monotonic() + leases * LEASE
        while time.monotonic() < end and select.select([self.log], [], [], LEASE)[0]:
            event, request, release = self.log.readline().decode().split()
            if event == "taken":
                assert request not in self.takers, f"{step}: {request} is handled twice"
                self.takers[request] = release
            elif event == "answered":
                results[f"{release} to {self.takers[request]}"] += 1
            else:
                assert event != "wrong", f"{step}: {request} has a wrong response"
                results[event] += 1
                if event != "unknown":
                    self.refused.add(request)

            is_handled_and_refused = request in self.takers and request in self.refused
            assert not is_handled_and_refused, f"{step}: {request} was refused, but is handled"

        print(f"{step}: {dict(sorted(results.items()))}")
        self.results += results


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        old = link(Path(sys.argv[1]), Path(directory, "old"), "request_worker.rs")
        new = link(Path(sys.argv[2]), Path(directory, "new"), "request_worker.rs")
        cluster = Workers(link(Path(sys.argv[1]), Path(directory, "voter")), stack)
        for name in NAMES:
            cluster.start(name, old)
        for _ in range(6):
            cluster.watch("all start", leases=1)

        cluster.results.clear()
        for name in NAMES:
            cluster.stop(name)
            cluster.start(name, new)
            cluster.watch(f"{name} is upgraded", leases=5)

        for direction in ["old to old", "old to new", "new to old", "new to new"]:
            assert cluster.results[direction], f"no request went from {direction}"
        assert not cluster.results["unhandled"], "a request found no owner"
        print(f"in total: {dict(sorted(cluster.results.items()))}")


if __name__ == "__main__":
    main()
