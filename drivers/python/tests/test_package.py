"""The README, the demonstration and the metadata."""

import io
import re
import signal
import tomllib
from contextlib import redirect_stdout
from pathlib import Path

import bruit
from support import BRUIT, TIMEOUT, AgentTest, read_until

PACKAGE = Path(__file__).parent.parent
SERVICE, BLOCKING = re.findall(r"```python\n(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)


class PackageTest(AgentTest):
    def test_the_service_of_the_readme_fails_over_and_survives_a_restart(self) -> None:
        self.assertLessEqual(len(SERVICE.splitlines()), 40)
        first = self.spawn_python(SERVICE, self.path, "a")
        read_until(first, "leading with token", "config: {}", "peers: ['a']")

        second = self.spawn_python(SERVICE, self.path, "b")
        self.agent.registers().put("config/rate", b"10")
        read_until(second, "config: {'config/rate': b'10'}", "peers: ['a', 'b']")

        # A crash would delay the failover by a third of the TTL.
        first.send_signal(signal.SIGINT)
        read_until(second, "leading with token", "peers: ['b']")

        self.restart()
        read_until(second, "no longer leading", "stale peers: ['b']", "leading with token", "\npeers: ['b']")

    def test_the_blocking_program_of_the_readme_runs(self) -> None:
        self.assertEqual(self.spawn_python(BLOCKING).wait(TIMEOUT), 0)
        self.assertEqual(self.agent.registers().list("")["report/state"].value, b"done")

    def test_the_demonstration_continues_from_its_checkpoint(self) -> None:
        self.agent.registers().put("report/pages", b"7")
        with redirect_stdout(io.StringIO()):
            bruit.main(self.path)
        self.assertEqual(self.agent.registers().list("report/")["report/pages"].value, b"10")

    def test_both_interfaces_have_the_same_methods(self) -> None:
        for name in bruit.aio.__all__:
            blocking, asynchronous = (
                {method for method in vars(getattr(module, name)) if not method.startswith("_")}
                for module in (bruit, bruit.aio)
            )
            self.assertEqual(blocking, asynchronous)

    def test_the_package_has_the_version_of_the_agent(self) -> None:
        version = tomllib.loads((PACKAGE / "pyproject.toml").read_text())["project"]["version"]
        read_until(self.spawn(BRUIT, "--version"), f"bruit {version}")
