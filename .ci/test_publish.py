#!/usr/bin/env python3
"""Tests `.ci/publish` with the real Cargo, a generated workspace and a stand-in registry on loopback."""

import email.utils
import hashlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

SCRIPT = Path(__file__).resolve().with_name("publish")
TOKEN = "stand-in-token"

# The order is not alphabetical, and the names cover each kind of path in an index. `ui` precedes `app` only
# as a dev-dependency. The cycle between `z` and `app` is harmless, because `z` names no version.
MANIFESTS = {
    "z": '[dev-dependencies]\napp = { path = "../app" }',
    "ui": '[dependencies]\nz = { path = "../z", version = "1.0.0" }',
    "app": '[dev-dependencies]\nui = { path = "../ui", version = "1.0.0" }',
    "agent": '[dependencies]\napp = { path = "../app", version = "1.0.0" }',
    "private": "publish = false",
}
ORDER = ["z", "ui", "app", "agent"]


class Registry(ThreadingHTTPServer):
    """A sparse index and an upload API that refuse uploads as crates.io does."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.entries: dict[str, list[Any]] = {}
        self.archives: dict[str, bytes] = {}
        # The name in every upload, and in every accepted one.
        self.attempts: list[str] = []
        self.accepted: list[str] = []
        # For a name: the refusal of its next upload, the seconds for which its first upload starts a rate
        # limit, and the end of that limit.
        self.refusals: dict[str, tuple[int, str]] = {}
        self.rate_limits: dict[str, int] = {}
        self.retry_times: dict[str, float] = {}
        # The index omits these crates until two seconds after their next upload.
        self.lagging: dict[str, float] = {}
        self.index_status = 200

    def refusal(self, name: str, version: str, dependencies: list[Any]) -> tuple[int, str] | None:
        if name in self.refusals:
            return self.refusals.pop(name)

        if name in self.rate_limits:
            self.retry_times[name] = time.time() + self.rate_limits.pop(name)
        if time.time() < self.retry_times.get(name, 0):
            date = email.utils.formatdate(self.retry_times[name], usegmt=True)
            return 429, (
                "You have published too many new crates in a short period of time. Please try again "
                f"after {date} and see https://crates.io/docs/rate-limits for more details."
            )

        if f"{name}/{version}" in self.archives:
            return 400, f"crate version `{version}` is already uploaded"
        for dependency in dependencies:
            if dependency["name"] not in self.entries:
                return 400, f"no known crate named `{dependency['name']}`"
        return None

    def upload(self, metadata: Any, archive: bytes) -> tuple[int, Any]:
        name = metadata["name"]
        version = metadata["vers"]
        self.attempts.append(name)
        if name in self.lagging:
            self.lagging[name] = time.time() + 2

        if refusal := self.refusal(name, version, metadata["deps"]):
            status, message = refusal
            return status, {"errors": [{"detail": message}]}

        # The stand-in also replaces crates.io, so every dependency is in the same registry.
        entry = {
            "name": name,
            "vers": version,
            "deps": [{**item, "req": item["version_req"], "registry": None} for item in metadata["deps"]],
            "features": metadata["features"],
            "cksum": hashlib.sha256(archive).hexdigest(),
        }
        self.entries.setdefault(name, []).append(entry)
        self.archives[f"{name}/{version}"] = archive
        self.accepted.append(name)
        return 200, {}

    def index_files(self) -> dict[str, str]:
        files = {"config.json": json.dumps({"dl": self.url + "/crates/{crate}/{version}", "api": self.url})}
        for name, entries in self.entries.items():
            directory = {1: "1", 2: "2", 3: f"3/{name[0]}"}.get(len(name), f"{name[:2]}/{name[2:4]}")
            if time.time() >= self.lagging.get(name, 0):
                files[f"{directory}/{name}"] = "\n".join(map(json.dumps, entries))
        return files


class Handler(BaseHTTPRequestHandler):
    server: Registry
    # Cargo sends `Expect: 100-continue`, which the handler answers only with HTTP/1.1.
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        index_file = self.server.index_files().get(self.path.removeprefix("/index/"))
        archive = self.server.archives.get(self.path.removeprefix("/crates/"))

        if self.server.index_status != 200:
            self.respond(self.server.index_status, b"")
        elif index_file is not None:
            self.respond(200, index_file.encode())
        elif archive is not None:
            self.respond(200, archive)
        else:
            self.respond(404, b"")

    def do_PUT(self) -> None:
        # The body is the metadata and then the archive, each after its length in four bytes.
        metadata = self.rfile.read(int.from_bytes(self.rfile.read(4), "little"))
        archive = self.rfile.read(int.from_bytes(self.rfile.read(4), "little"))

        if self.headers["Authorization"] == TOKEN:
            status, body = self.server.upload(json.loads(metadata), archive)
        else:
            status, body = 403, {"errors": [{"detail": "authentication failed"}]}
        self.respond(status, json.dumps(body).encode())

    def respond(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        pass


class PublishTest(unittest.TestCase):
    def setUp(self) -> None:
        self.registry = Registry()
        threading.Thread(target=self.registry.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(self.registry.server_close)
        self.addCleanup(self.registry.shutdown)

        directory = tempfile.TemporaryDirectory(prefix="bruit-publish-")
        self.addCleanup(directory.cleanup)
        self.workspace = Path(directory.name, "workspace")

        # A separate home and environment keep the user's tokens and registries away from Cargo.
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith("CARGO_")}
        self.environment |= {
            "CARGO_HOME": str(Path(directory.name, "home")),
            "CARGO_REGISTRIES_STAND_IN_INDEX": f"sparse+{self.registry.url}/index/",
            "CARGO_REGISTRIES_STAND_IN_TOKEN": TOKEN,
            "no_proxy": "127.0.0.1",
        }
        self.write_workspace(MANIFESTS)

    def write_workspace(self, manifests: dict[str, str], version: str = "1.0.0") -> None:
        files = {
            "Cargo.toml": f'[workspace]\nresolver = "2"\nmembers = {json.dumps(list(manifests))}\n',
            # As in bruit, the dependencies name no registry, so Cargo looks for them on crates.io.
            ".cargo/config.toml": '[source.crates-io]\nreplace-with = "stand-in"\n',
        }
        for name, rest in manifests.items():
            package = f'[package]\nname = "{name}"\nversion = "{version}"\nedition = "2021"\n'
            files[f"{name}/Cargo.toml"] = f"{package}{rest}\n"
            files[f"{name}/src/lib.rs"] = ""

        for path, text in files.items():
            (self.workspace / path).parent.mkdir(parents=True, exist_ok=True)
            (self.workspace / path).write_text(text)

        command = ["cargo", "generate-lockfile", "--quiet", "--offline"]
        subprocess.run(command, cwd=self.workspace, env=self.environment, check=True)

    def start(self, *options: str) -> subprocess.Popen[str]:
        command = [sys.executable, str(SCRIPT), "--registry", "stand-in", "--workspace", str(self.workspace)]
        # The short limit makes a test fail instead of hanging.
        command += ["--wait-limit", "0.5", *options]
        return subprocess.Popen(
            command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def publish(self, *options: str, status: int = 0) -> str:
        with self.start(*options) as process:
            output, _ = process.communicate()
        self.assertEqual(process.returncode, status, output)
        return output

    def test_crates_follow_their_dependencies_and_a_second_run_uploads_nothing(self) -> None:
        self.assertIn("4 published, 0 skipped", self.publish())
        self.assertIn("0 published, 4 skipped", self.publish())
        self.assertEqual(self.registry.attempts, ORDER)

    def test_an_older_version_in_the_index_does_not_skip_a_crate(self) -> None:
        self.write_workspace({"z": ""}, version="0.9.0")
        self.publish("--no-verify")

        self.write_workspace(MANIFESTS)
        self.assertIn("4 published, 0 skipped", self.publish("--no-verify"))

    def test_a_rate_limited_upload_is_repeated_only_after_the_named_date(self) -> None:
        self.registry.rate_limits["app"] = 4
        self.publish("--no-verify")
        self.assertEqual(self.registry.attempts, ["z", "ui", "app", "app", "agent"])

    def test_a_rate_limit_without_a_future_date_causes_a_backoff(self) -> None:
        self.registry.refusals["ui"] = (429, "Too many requests")
        self.registry.refusals["app"] = (429, "Please try again after Thu, 12 Dec 2024 14:24:53 GMT")

        output = self.publish("--no-verify")
        self.assertIn("delays ui 1.0.0; waiting 2 s", output)
        self.assertIn("delays app 1.0.0; waiting 2 s", output)
        self.assertEqual(self.registry.accepted, ORDER)

    def test_a_date_beyond_the_wait_limit_stops_the_run(self) -> None:
        self.registry.rate_limits["ui"] = 600
        self.assertIn("wait limit reached", self.publish("--no-verify", status=1))
        self.assertEqual(self.registry.attempts, ["z", "ui"])

    def test_another_error_stops_the_run_and_the_next_run_resumes(self) -> None:
        self.registry.refusals["app"] = (500, "Internal Server Error")
        self.assertIn("cannot publish app 1.0.0", self.publish("--no-verify", status=1))
        self.assertEqual(self.registry.accepted, ["z", "ui"])

        self.assertIn("2 published, 2 skipped", self.publish("--no-verify"))
        self.assertEqual(self.registry.accepted, ORDER)

    def test_a_killed_run_resumes(self) -> None:
        self.registry.rate_limits["app"] = 20
        with self.start("--no-verify") as process:
            assert process.stdout is not None, "stdout is a pipe"
            self.assertTrue(any("rate limit delays app" in line for line in process.stdout))
            process.send_signal(signal.SIGKILL)

        self.registry.retry_times.clear()
        self.assertIn("2 published, 2 skipped", self.publish("--no-verify"))

    def test_an_uploaded_version_that_the_index_still_lacks_is_awaited(self) -> None:
        self.registry.refusals["ui"] = (500, "Internal Server Error")
        self.publish("--no-verify", status=1)

        self.registry.lagging["z"] = float("inf")
        self.assertIn("the index does not list z 1.0.0 yet", self.publish("--no-verify"))
        self.assertEqual(self.registry.accepted, ORDER)

    def test_a_wrong_token_stops_the_run(self) -> None:
        self.environment["CARGO_REGISTRIES_STAND_IN_TOKEN"] = "expired"
        self.assertIn("authentication failed", self.publish("--no-verify", status=1))

    def test_an_unreadable_index_stops_the_run_before_any_upload(self) -> None:
        self.registry.index_status = 503
        self.assertIn("cannot read the index", self.publish(status=1))
        self.assertEqual(self.registry.attempts, [])

    def test_a_cycle_of_versioned_dependencies_stops_the_run_before_any_upload(self) -> None:
        self.write_workspace(MANIFESTS | {"z": '[dev-dependencies]\nui = { path = "../ui", version = "1" }'})
        self.assertRegex(self.publish(status=1), "dependency cycle: (z -> ui -> z|ui -> z -> ui)")
        self.assertEqual(self.registry.attempts, [])

    def test_an_unpublishable_dependency_stops_the_run_before_any_upload(self) -> None:
        self.write_workspace(MANIFESTS | {"agent": '[dependencies]\nprivate = { path = "../private" }'})
        self.assertIn("agent needs private", self.publish(status=1))
        self.assertEqual(self.registry.attempts, [])

    def test_a_dry_run_uploads_nothing(self) -> None:
        self.assertIn("4 to publish, 0 skipped", self.publish("--dry-run"))
        self.assertEqual(self.registry.attempts, [])


if __name__ == "__main__":
    unittest.main()
