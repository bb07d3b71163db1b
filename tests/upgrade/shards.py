#!/usr/bin/env python3
"""Upgrades real shard workers. Usage: shards.py OLD_BUILD NEW_BUILD."""

import os
import select
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

NAMES = ["a", "b", "c"]
# No count is a multiple of three, so that the releases must agree on the remainders.
COUNTS = [1, 1, 1, 1, 1, 1, 2, 4, 5, 64]
LEASE = 2.0


def link(build: Path, program: Path, worker: str = "worker.rs") -> Path:
    """Compiles a worker against the newest library in a build directory."""
    # The layout below the directory differs between the versions of Cargo.
    library = max(build.rglob("libbruit-*.rlib"), key=os.path.getmtime)
    folders = sorted({file.parent for file in build.rglob("lib*") if file.is_file()})
    source = Path(__file__).with_name(worker)
    options = ["--edition=2024", f"--extern=bruit={library}"]
    options += [f"-Ldependency={folder}" for folder in folders]
    subprocess.run(["rustc", *options, str(source), "-o", str(program)], check=True)
    return program


class Cluster:
    """A voter and its workers. All write to one pipe, which orders their lines."""

    def __init__(self, program: Path, stack: ExitStack) -> None:
        self.stack = stack
        reader, self.writer = os.pipe()
        self.log = os.fdopen(reader, "rb", buffering=0)
        self.workers: dict[str, subprocess.Popen[bytes]] = {}
        self.owners: dict[str, str] = {}
        self.released: dict[str, float] = {}

        self.spawn([str(program), "voter"])
        self.seed = self.log.readline().decode().strip()

    def spawn(self, command: list[str]) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=self.writer)
        return self.stack.enter_context(process)

    def start(self, name: str, program: Path) -> None:
        self.workers[name] = self.spawn([str(program), name, self.seed, *map(str, COUNTS)])

    def stop(self, name: str) -> None:
        worker = self.workers.pop(name)
        assert worker.stdin
        worker.stdin.close()
        self.watch(f"{name} leaves", leases=2)
        assert worker.wait(timeout=10) == 0

    def watch(self, step: str, leases: int) -> None:
        """Checks the moves that follow one change."""
        visited = set(self.owners.items())
        gaps = []
        end = time.monotonic() + leases * LEASE
        while select.select([self.log], [], [], max(0, end - time.monotonic()))[0]:
            change, name, shard = self.log.readline().decode().split()
            now = time.monotonic()
            if change == "-":
                del self.owners[shard]
                self.released[shard] = now
                continue

            assert shard not in self.owners, f"{step}: {shard} has two owners"
            assert (shard, name) not in visited, f"{step}: {shard} returns to {name}"
            visited.add((shard, name))
            self.owners[shard] = name
            gaps.append(now - self.released.pop(shard, now))

        shares = dict(sorted(Counter(self.owners.values()).items()))
        longest = max(gaps, default=0)
        print(f"{step}: {len(gaps)} moves, longest gap {longest:.3f} s, {shares}")
        assert len(self.owners) == sum(COUNTS), f"{step}: shards have no owner"
        assert shares.keys() == self.workers.keys(), f"{step}: the wrong members work"
        assert longest < LEASE, f"{step}: a shard had to wait for a standby"


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)

    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        old = link(Path(sys.argv[1]), Path(directory, "old"))
        new = link(Path(sys.argv[2]), Path(directory, "new"))
        cluster = Cluster(old, stack)
        for name in NAMES:
            cluster.start(name, old)
        cluster.watch("all start", leases=6)

        for name in NAMES:
            cluster.stop(name)
            cluster.start(name, new)
            cluster.watch(f"{name} is upgraded", leases=5)


if __name__ == "__main__":
    main()
