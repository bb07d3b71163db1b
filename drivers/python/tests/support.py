"""Real and mock agents. The variable BRUIT is the path of the `bruit` command."""

import json
import logging
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

import bruit

T = TypeVar("T")

BRUIT = os.environ.get("BRUIT", "bruit")
# An agent would take the variables BRUIT_* for options.
ENV = {name: value for name, value in os.environ.items() if not name.startswith("BRUIT_")}
ENV["PYTHONPATH"] = str(Path(bruit.__file__).resolve().parent.parent)

# In seconds. Only a failing test waits this long.
TIMEOUT = 10
TEST_TIMEOUT = 20

logging.getLogger("bruit").addHandler(logging.NullHandler())


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition is still false"
        time.sleep(0.01)


def in_thread(work: Callable[[], T]) -> Future[T]:
    """Uses a daemon thread, so that a failed test cannot keep the process alive."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def read_until(process: subprocess.Popen[str], *expected: str) -> None:
    """Reads the output until each of these strings has appeared in it."""
    assert process.stdout is not None
    output = ""
    while not all(text in output for text in expected):
        line = process.stdout.readline()
        assert line, f"the process has exited with this output:\n{output}"
        output += line


class Test(unittest.TestCase):
    """A test with a time limit, a directory, and a client for the socket in that directory."""

    def setUp(self) -> None:
        signal.signal(signal.SIGALRM, lambda *_: self.fail("the test has timed out"))
        signal.alarm(TEST_TIMEOUT)
        self.addCleanup(signal.alarm, 0)

        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.path = f"{self.directory}/agent.sock"
        self.agent = bruit.Agent(self.path)

    def spawn(self, *command: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=self.directory, env=ENV
        )
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def spawn_python(self, program: str, *args: str) -> subprocess.Popen[str]:
        # The test runner may have inherited an ignored SIGINT, as a background job does.
        prelude = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        return self.spawn(sys.executable, "-B", "-u", "-c", prelude + program, *args)

    @contextmanager
    def assert_refused(self, code: str, key: str | None = None) -> Iterator[None]:
        with self.assertRaises(bruit.RefusedError) as refusal:
            yield
        self.assertEqual(refusal.exception.code, code)
        if key is not None:
            self.assertEqual(refusal.exception.key, key)


class AgentTest(Test):
    """A test with a real agent, which starts without keys each time."""

    def setUp(self) -> None:
        super().setUp()
        self.start()

    def start(self) -> None:
        self.process = self.spawn(BRUIT, "agent", "--dev", "--control", self.path)
        read_until(self.process, "listening")

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.process.send_signal(how)
        self.process.wait()

    def restart(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.stop(how)
        self.start()


def ok(kind: str, body: object = None) -> object:
    return {"ok": {kind: {} if body is None else body}}


def refusal(code: str, text: str = "refused") -> object:
    return {"code": code, "refused": text}


# As a response of the mock, this keeps the connection open until the client closes it.
HOLD = object()


class MockTest(Test):
    """A test with a scripted agent."""

    def serve(self, *scripts: list[object]) -> list[Any]:
        """Serves one connection with each list of responses. Returns a list that collects the requests."""
        server = self.enterContext(socket.socket(socket.AF_UNIX))
        server.bind(self.path)
        server.listen()
        server.settimeout(TIMEOUT)
        requests: list[Any] = []

        def run() -> None:
            for responses in scripts:
                with server.accept()[0] as client, client.makefile("rb") as lines, suppress(ConnectionError):
                    lines.readline()
                    client.sendall(b'{"ok":{"hello":{}}}\n')
                    requests.append(json.loads(lines.readline()))
                    for response in responses:
                        if response is HOLD:
                            requests.extend(map(json.loads, lines))
                        else:
                            client.sendall(json.dumps(response).encode() + b"\n")

        in_thread(run)
        return requests
