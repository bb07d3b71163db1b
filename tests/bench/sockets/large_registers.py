#!/usr/bin/env python3
"""Measures a large table under writes: a snapshot, an export, a restart and a wiped member's catch-up.

The script needs root. It enters a network namespace of its own, whose loopback it limits to 100 Mbit/s
towards the wiped member. For etcd, `etcd` and `etcdctl` must be on the PATH.
"""

import argparse
import base64
import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

if "IN_NAMESPACE" not in os.environ:
    os.execvpe("unshare", ["unshare", "-n", sys.executable, *sys.argv], os.environ | {"IN_NAMESPACE": "1"})
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

from clients import BruitClient, Client, EtcdClient  # noqa: E402
from clusters import MEMBERS, Bruit, Cluster, Etcd, leader, now, until  # noqa: E402

WRITES_PER_SECOND = 1000
CONNECTIONS = 128
KEY_BYTES = 10
ROW_BYTES = 24
TIMEOUT = 30.0
MIB = 1 << 20


def key(number: int) -> str:
    return f"k/{number:08}"


class LargeBruit(Bruit):
    def member_command(self, member: int | str) -> list[str]:
        assert isinstance(member, int)
        if not (config := Path(self.directory, "large.toml")).exists():
            config.write_text(f"[registers]\nquota_bytes = {256 * MIB}\n")
        return [*super().member_command(member), "--config", "large.toml"]


class Load(threading.Thread):
    """Overwrites keys at a fixed rate. A write's latency counts from the time at which it was due."""

    def __init__(self, clients: list[Client], keys: int, value: str) -> None:
        super().__init__(daemon=True)
        self.clients, self.keys, self.value = clients, keys, value
        self.longest = 0.0
        self.count = self.failures = 0
        self.is_stopped = False

    def run(self) -> None:
        idle, busy, start = list(self.clients), dict[Client, float](), now()
        while not self.is_stopped:
            while idle and (due := start + self.count / WRITES_PER_SECOND) <= now():
                busy[idle[-1]] = due
                idle.pop().send_put(key(self.count * 7919 % self.keys), self.value)
                self.count += 1

            readable, _, _ = select.select([client.socket for client in busy], [], [], 0.001)
            for client in [client for client in busy if client.socket in readable]:
                try:
                    if client.receive() is None:
                        continue
                except OSError:
                    self.failures += 1
                self.longest = max(self.longest, now() - busy.pop(client))
                idle.append(client)


def process_number(cluster: Cluster, member: int, file: str, field: str) -> int:
    return int(Path(f"/proc/{cluster.members[member].pid}/{file}").read_text().split(field)[1].split()[0])


def connect(cluster: Cluster, member: int) -> Client:
    if isinstance(cluster, Etcd):
        return EtcdClient(cluster.clients[member], cluster.certificate, TIMEOUT)
    return BruitClient(f"{cluster.directory}/{member}.sock", TIMEOUT)


def tool(cluster: Cluster, member: int, words: str) -> list[str]:
    if isinstance(cluster, Etcd):
        options = f"--command-timeout 60s --cacert tls.crt --endpoints {cluster.clients[member]}"
        return f"etcdctl {options} {words}".split()
    assert isinstance(cluster, Bruit)
    return cluster.command(f"{words} --control {member}.sock")


def fill(cluster: Cluster, member: int, keys: int, value: str) -> None:
    if isinstance(cluster, Etcd):
        encoded = base64.b64encode(value.encode()).decode()
        for first in range(0, keys, 128):
            names = (
                base64.b64encode(key(it).encode()).decode() for it in range(first, min(first + 128, keys))
            )
            puts = [{"request_put": {"key": name, "value": encoded}} for name in names]
            assert "header" in cluster.call(member, "kv/txn", {"success": puts})
        return

    with Path(cluster.directory, "rows").open("w") as rows:
        rows.writelines(json.dumps({"key": key(number), "value": value}) + "\n" for number in range(keys))
    assert cluster.spawn(tool(cluster, member, "register import rows")).wait() == 0


def serves(cluster: Cluster, member: int) -> bool:
    words = f"get {key(0)}" if isinstance(cluster, Etcd) else f"register get {key(0)}"
    return cluster.spawn(tool(cluster, member, words)).wait() == 0


@contextmanager
def thin_link_to(addr: str) -> Iterator[None]:
    commands = [
        "qdisc add dev lo root handle 1: htb",
        "class add dev lo parent 1: classid 1:1 htb rate 100mbit quantum 60000",
        "qdisc add dev lo parent 1:1 bfifo limit 500000",
        f"filter add dev lo parent 1: protocol ip u32 match ip dport {addr.split(':')[1]} 0xffff flowid 1:1",
    ]
    for command in commands:
        subprocess.run(["tc", *command.split()], check=True)
    yield
    subprocess.run(["tc", "qdisc", "del", "dev", "lo", "root"], check=True)


def catch_up(cluster: Bruit, member: int) -> None:
    cluster.crash(member)
    shutil.rmtree(Path(cluster.directory, str(member)))
    with thin_link_to(cluster.addrs[member]):
        cluster.start(member)
        deadline = now() + 300
        while cluster.spawn(tool(cluster, member, "health")).wait() != 0:
            assert now() < deadline, "the wiped voter does not catch up"
            time.sleep(0.5)


def measure(cluster: Cluster, table_bytes: int, value: str, seconds: float) -> None:
    name = type(cluster).__name__.removeprefix("Large")
    for member in MEMBERS:
        cluster.start(member)
    cluster.await_service()
    first_leader = leader(cluster)
    client, other = (member for member in MEMBERS if member != first_leader)
    holder = cluster.spawn([*cluster.lock_command(client, "held"), "--", "sleep", "3600"])

    keys = table_bytes // (ROW_BYTES + KEY_BYTES + len(value))
    start = now()
    fill(cluster, first_leader, keys, value)
    print(f"{name}: filled with {keys} keys in {now() - start:.1f} s", flush=True)

    # After these writes, the log reaches the table's size within a few seconds of the load.
    log = Path(cluster.directory, f"{other}/registers-log.slot")
    refilled = 0
    while log.exists() and (missing := table_bytes - log.stat().st_size) > 4 * MIB:
        count = (missing - 2 * MIB) // (len(value) + 100)
        fill(cluster, first_leader, count, value)
        refilled += count

    load = Load([connect(cluster, client) for _ in range(CONNECTIONS)], keys, value)
    load.start()

    @contextmanager
    def phase(label: str) -> Iterator[None]:
        start, load.longest = now(), 0.0
        yield
        took = now() - start
        time.sleep(1)
        print(f"{name}: {label}: {took:.1f} s, longest write {load.longest * 1000:.0f} ms", flush=True)

    with phase("writes, until a snapshot has replaced the log"):
        until("a snapshot", lambda: not log.exists() or log.stat().st_size < table_bytes / 2)
        time.sleep(seconds)
    written = process_number(cluster, other, "io", "write_bytes:")
    to_files = 0 if isinstance(cluster, Etcd) else process_number(cluster, other, "io", "wchar:")
    given = (keys + refilled + load.count) * (KEY_BYTES + len(value))
    ratios = f"{written / given:.1f} to the device" + (
        f", {to_files / given:.1f} to files" if to_files else ""
    )
    print(f"{name}: bytes for each byte of input: {ratios}")

    with phase("export"):
        words = "get --prefix k/" if isinstance(cluster, Etcd) else "register export"
        assert cluster.spawn(tool(cluster, client, words)).wait() == 0

    peaks = [process_number(cluster, member, "status", "VmHWM:") for member in MEMBERS]
    with phase("restart"):
        cluster.crash(other)
        cluster.start(other)
        until("the restarted member", lambda: serves(cluster, other))
    time.sleep(10)
    peaks.append(process_number(cluster, other, "status", "VmHWM:"))

    if isinstance(cluster, Bruit):
        with phase(f"catch-up, whose bytes take {table_bytes * 8 / 100e6:.1f} s"):
            catch_up(cluster, other)
        peaks += [process_number(cluster, member, "status", "VmHWM:") for member in [first_leader, other]]

    load.is_stopped = True
    print(f"{name}: peak memory, in tables: {', '.join(f'{it * 1024 / table_bytes:.1f}' for it in peaks)}")
    print(
        f"{name}: {load.failures} failed writes; lock kept: {holder.poll() is None}; "
        f"leader kept: {leader(cluster) == first_leader}",
        flush=True,
    )
    holder.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the agent, or `etcd`")
    parser.add_argument("--mebibytes", type=float, default=256)
    parser.add_argument("--value-bytes", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=5, help="the time of steady writes")
    args = parser.parse_args()

    with tempfile.TemporaryDirectory(dir=".") as relative:
        directory = os.path.abspath(relative)
        is_etcd = args.binary == "etcd"
        cluster = (
            Etcd(directory, TIMEOUT)
            if is_etcd
            else LargeBruit(directory, TIMEOUT, binary=os.path.abspath(args.binary))
        )
        try:
            measure(cluster, int(args.mebibytes * MIB), "v" * args.value_bytes, args.seconds)
        finally:
            cluster.close()


if __name__ == "__main__":
    main()
