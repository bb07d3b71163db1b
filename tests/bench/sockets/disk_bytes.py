#!/usr/bin/env python3
"""Measures the bytes that one register write costs a voter's device, beside etcd. Usage: disk_bytes.py BRUIT.

Each of three members has a loop-mounted ext4 image. The figures are the leader's, and include the file
system's journal. The script needs root, and `etcd` on the PATH.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from clients import BruitClient, Client, EtcdClient
from clusters import MEMBERS, Bruit, Cluster, Etcd, leader

WRITES = 2000
FILL_KEYS = 4400  # With values of 900 bytes, these make a table of 4 MiB.
SECTOR_BYTES = 512
TIMEOUT = 30.0


@contextmanager
def new_disk(mount_point: Path) -> Iterator[None]:
    with tempfile.NamedTemporaryFile() as image:
        image.truncate(1 << 30)
        eager = "lazy_itable_init=0,lazy_journal_init=0"
        subprocess.run(["mkfs.ext4", "-q", "-E", eager, image.name], check=True)
        mount_point.mkdir()
        subprocess.run(["mount", "-o", "loop", image.name, mount_point], check=True)
        try:
            yield
        finally:
            subprocess.run(["umount", mount_point], check=True)


def bytes_written(mount_point: Path) -> int:
    subprocess.run(["sync", "-f", mount_point], check=True)
    device = mount_point.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
    return int(counters[6]) * SECTOR_BYTES


def write(client: Client, keys: list[str], value_bytes: int) -> None:
    for key in keys:
        client.send_put(key, "v" * value_bytes)
        client.wait()


def measure(cluster: Cluster, state_suffix: str) -> None:
    with ExitStack() as stack:
        disks = [Path(cluster.directory, f"{member}{state_suffix}") for member in MEMBERS]
        for disk in disks:
            stack.enter_context(new_disk(disk))
        stack.callback(cluster.close)
        for member in MEMBERS:
            cluster.start(member)

        member = leader(cluster)
        client: Client
        if isinstance(cluster, Etcd):
            client = EtcdClient(cluster.clients[member], cluster.certificate, TIMEOUT)
        else:
            client = BruitClient(f"{cluster.directory}/{member}.sock", TIMEOUT)
        stack.enter_context(closing(client))

        for label, fill_keys in [("64 keys", 1), ("4 MiB", FILL_KEYS)]:
            write(client, [f"pad-{number:04}" for number in range(fill_keys)], 900)
            before = bytes_written(disks[member])
            write(client, [f"key-{number % 64:04}" for number in range(WRITES)], 100)
            per_write = (bytes_written(disks[member]) - before) / WRITES
            print(f"{type(cluster).__name__}, {label}: {per_write / 1000:.1f} kB per write", flush=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)

    with tempfile.TemporaryDirectory() as directory:
        measure(Bruit(directory, TIMEOUT, binary=os.path.abspath(sys.argv[1])), "")
        measure(Etcd(directory, TIMEOUT), "-data")


if __name__ == "__main__":
    main()
