"""Three voting agents on loopback, each of which can be restarted with another binary."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

NAMES = ["alpha", "bravo", "charlie"]
OPTIONS = "--preset local --state {name} --bind 127.0.0.1:{port}"
TIMEOUT = 60
ENV = {name: value for name, value in os.environ.items() if not name.startswith("BRUIT_")}


def until(what: str, check: Callable[[], T]) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (result := check()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.1)
    return result


def free_addr() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


class Agent:
    def __init__(self, name: str, directory: Path, addrs: dict[str, str], binary: Path, options: str) -> None:
        self.name = name
        self.options = options  # These apply to the next start, with the agent's `{name}` and `{port}`.
        self.directory = directory
        self.addrs = addrs
        self.control = str(directory / f"{name}.sock")
        self.start(binary)

    def start(self, binary: Path) -> None:
        self.binary = binary
        options = self.options.format(name=self.name, port=self.addrs[self.name].split(":")[1])
        arguments = (
            f"agent --cluster upgrade --name {self.name} --join {','.join(self.addrs.values())} "
            f"--voters {','.join(NAMES)} {options}"
        ).split()
        with open(self.directory / f"{self.name}.log", "a") as log:
            command = [str(binary), *arguments, "--control", self.control, "--on-query", "load=echo pong"]
            self.process = subprocess.Popen(command, cwd=self.directory, env=ENV, stdout=log, stderr=log)

    def stop(self) -> None:
        self.process.terminate()
        self.wait_until_stopped()

    def wait_until_stopped(self) -> None:
        assert self.process.wait(TIMEOUT) == 0, f"{self.name} did not stop gracefully"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def restart(self, binary: Path) -> None:
        """Performs one step of a rolling restart."""
        self.stop()
        self.start(binary)
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        until(f"{self.name} is healthy", lambda: self.call("health").get("health", {}).get("healthy"))

    def leader(self) -> Any:
        return self.call("leader").get("leader", {}).get("leader")

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command with the client of this agent's release."""
        command = [str(self.binary), "--control", self.control, *arguments]
        return subprocess.run(
            command, cwd=self.directory, env=ENV, capture_output=True, text=True, timeout=TIMEOUT
        )

    def stream(self, do: str, **fields: object) -> Iterator[Any]:
        """Sends a request, and yields the replies. A refusal yields an empty reply."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT)
            connection.connect(self.control)
            connection.sendall(json.dumps({"do": do, **fields}).encode() + b"\n")
            for line in connection.makefile():
                yield json.loads(line).get("ok", {})

    def call(self, do: str, **fields: object) -> Any:
        """Returns the reply to a request, which is empty if the agent refuses it or is down."""
        try:
            return next(self.stream(do, **fields), {})
        except OSError:
            return {}


@contextmanager
def cluster(*binaries: Path, options: str = OPTIONS) -> Iterator[list[Agent]]:
    """Runs a new cluster with one binary, or one for each agent. Its files are kept after a failure."""
    directory = Path(tempfile.mkdtemp(prefix="bruit-upgrade-"))
    print(f"logs are in {directory}")
    addrs = {name: free_addr() for name in NAMES}
    agents = [Agent(name, directory, addrs, binary, options) for name, binary in zip(NAMES, cycle(binaries))]

    try:
        for agent in agents:
            agent.wait_until_healthy()
        yield agents
    finally:
        for agent in agents:
            agent.kill()
    shutil.rmtree(directory)
