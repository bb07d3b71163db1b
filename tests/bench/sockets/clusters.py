"""Three bruit agents with a key, or three etcd members with TLS, on loopback and with state directories."""

import base64
import http.client
import itertools
import json
import os
import socket
import ssl
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal, TypeVar

T = TypeVar("T")
Member = int | Literal["alone"]

MEMBERS = range(3)
SETTLE = 7  # Seconds after a restart. It exceeds the lease for which a bruit voter abstains.
TTL = 3  # Seconds, for the lock whose holder crashes.
NAMES = (f"free-{number}" for number in itertools.count())
ENV = {name: value for name, value in os.environ.items() if not name.startswith(("BRUIT_", "ETCD"))}
ENV["BRUIT_KEYRING_TEXT"] = base64.b64encode(os.urandom(32)).decode()
now = time.monotonic


def free_addrs(count: int) -> list[str]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addrs = [f"127.0.0.1:{it.getsockname()[1]}" for it in sockets]
    for it in sockets:
        it.close()
    return addrs


def until(what: str, check: Callable[[], T]) -> T:
    deadline = now() + 90
    while not (result := check()):
        if now() > deadline:
            raise TimeoutError(f"timed out: {what}")
        time.sleep(0.02)
    return result


class Cluster(ABC):
    def __init__(self, directory: str, attempt: float) -> None:
        self.directory = directory
        self.attempt = attempt  # Seconds after which a client gives up, and tries another name.
        self.members: dict[Member, subprocess.Popen[bytes]] = {}
        self.processes: list[subprocess.Popen[bytes]] = []

    @abstractmethod
    def member_command(self, member: Member) -> list[str]: ...

    @abstractmethod
    def lock_command(self, member: Member, name: str, ttl: int = TTL) -> list[str]: ...

    @abstractmethod
    def take_free_lock(self, member: Member) -> bool: ...

    @abstractmethod
    def leads(self, member: Member) -> bool: ...

    def spawn(self, words: list[str], stdout: int = subprocess.DEVNULL) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            words, cwd=self.directory, env=ENV, stdout=stdout, stderr=subprocess.DEVNULL
        )
        self.processes = [it for it in self.processes if it.poll() is None] + [process]
        return process

    def start(self, member: Member) -> None:
        self.members[member] = self.spawn(self.member_command(member))

    def stop(self, member: Member) -> None:
        self.members[member].terminate()
        self.members[member].wait()

    def crash(self, member: Member) -> None:
        self.members[member].kill()
        self.members[member].wait()

    def await_service(self) -> None:
        until("a free lock", lambda: self.take_free_lock(0))

    def stop_all(self) -> None:
        for member in MEMBERS:
            self.members[member].terminate()
        for member in MEMBERS:
            self.members[member].wait()

    def cpu_millis(self) -> float:
        """Returns the CPU time of all three members."""
        tasks = [Path(f"/proc/{self.members[member].pid}/task") for member in MEMBERS]
        threads = [thread for task in tasks for thread in task.iterdir()]
        return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e6

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()


class Bruit(Cluster):
    def __init__(self, directory: str, attempt: float, binary: str = "bruit") -> None:
        super().__init__(directory, attempt)
        self.binary = binary
        self.addrs = free_addrs(3)
        self.options = ""

    def command(self, arguments: str) -> list[str]:
        return [self.binary, *arguments.split()]

    def member_command(self, member: Member) -> list[str]:
        if member == "alone":
            return self.command("agent --dev --control alone.sock")
        return self.command(
            f"agent --cluster c --name {member} --bind {self.addrs[member]} "
            f"--join {','.join(self.addrs)} "
            f"--voters 0,1,2 {self.options} --state {member} --control {member}.sock"
        )

    def lock_command(self, member: Member, name: str, ttl: int = TTL) -> list[str]:
        return self.command(f"lock {name} --ttl {ttl}s --control {member}.sock")

    def take_free_lock(self, member: Member) -> bool:
        words = f"lock {next(NAMES)} --wait {round(self.attempt * 1000)}ms --control {member}.sock -- true"
        return self.spawn(self.command(words)).wait() == 0

    def leads(self, member: Member) -> bool:
        output = self.spawn(self.command(f"leader --control {member}.sock"), subprocess.PIPE).communicate()[0]
        return output.split()[:1] == [str(member).encode()]


class DevBruit(Bruit):
    """The temporary cluster of `BRUIT_DEV=3`."""

    def member_command(self, member: Member) -> list[str]:
        return ["env", "BRUIT_DEV=3", *self.command(f"agent --control {member}.sock")]


class FastBruit(Bruit):
    """Voters with a lease term and the preset `fast`."""

    def member_command(self, member: Member) -> list[str]:
        self.options = "--lease-term 500ms --preset fast"
        return super().member_command(member)


class Etcd(Cluster):
    peers = dict(zip([*MEMBERS, "alone"], free_addrs(4), strict=True))
    clients = dict(zip([*MEMBERS, "alone"], free_addrs(4), strict=True))

    def __init__(self, directory: str, attempt: float) -> None:
        super().__init__(directory, attempt)
        subprocess.run(
            [Path(__file__).parent.with_name("certificate"), "127.0.0.1"], cwd=directory, check=True
        )
        self.certificate = f"{directory}/tls.crt"
        self.tls = ssl.create_default_context(cafile=self.certificate)

    def member_command(self, member: Member) -> list[str]:
        cluster = ",".join(
            f"n{it}=https://{self.peers[it]}" for it in ([member] if member == "alone" else MEMBERS)
        )
        peer, client = f"https://{self.peers[member]}", f"https://{self.clients[member]}"
        return (
            f"etcd --name n{member} --initial-cluster {cluster} --listen-peer-urls {peer} "
            f"--initial-advertise-peer-urls {peer} --listen-client-urls {client} "
            f"--advertise-client-urls {client} --cert-file tls.crt --key-file tls.key "
            "--peer-cert-file tls.crt --peer-key-file tls.key --peer-trusted-ca-file tls.crt "
            f"--data-dir {member}-{now() if member == 'alone' else 'data'}"
        ).split()

    def lock_command(self, member: Member, name: str, ttl: int = TTL) -> list[str]:
        return f"etcdctl --cacert tls.crt --endpoints {self.clients[member]} lock --ttl {ttl} {name}".split()

    def call(self, member: Member, path: str, request: dict[str, object]) -> Any:
        connection = http.client.HTTPSConnection(self.clients[member], timeout=self.attempt, context=self.tls)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            return json.load(connection.getresponse())
        except (OSError, ValueError, http.client.HTTPException):
            return {}
        finally:
            connection.close()

    def take_free_lock(self, member: Member) -> bool:
        lease = self.call(member, "lease/grant", {"TTL": 15}).get("ID")
        name = base64.b64encode(next(NAMES).encode()).decode()
        key = lease and self.call(member, "lock/lock", {"name": name, "lease": lease}).get("key")
        if key:
            self.call(member, "lease/revoke", {"ID": lease})
        return bool(key)

    def leads(self, member: Member) -> bool:
        status = self.call(member, "maintenance/status", {})
        return "leader" in status and status["leader"] == status["header"]["member_id"]


def leader(cluster: Cluster) -> int:
    return until("a leader", lambda: [member for member in MEMBERS if cluster.leads(member)])[0]


class Service(Bruit):
    """Three members of the tutorial's service."""

    def __init__(self, directory: str, attempt: float, binary: str) -> None:
        super().__init__(directory, attempt, binary)
        self.log = Path(directory, "orders.log")

    def start(self, member: Member) -> None:
        assert member != "alone"
        variables = {
            "BRUIT_CLUSTER": "c",
            "BRUIT_NAME": str(member),
            "BRUIT_BIND": self.addrs[member],
            "BRUIT_JOIN": ",".join(self.addrs),
            "BRUIT_VOTERS": "0,1,2",
            "BRUIT_STATE": str(member),
        }
        with self.log.open("a") as log:
            process = subprocess.Popen([self.binary], cwd=self.directory, env=ENV | variables, stdout=log)
        self.members[member] = process
        self.processes.append(process)

    def await_service(self) -> None:
        """Waits until each of the four queues has sent another order."""
        start = len(self.log.read_text())
        until("orders", lambda: all(f"queue {it}: order" in self.log.read_text()[start:] for it in range(4)))
