#!/usr/bin/env python3
"""Upgrades three kinds of deployment by the steps of the changelog, under the load of rolling.py.

Usage: deployments.py OLD_BINARY NEW_BINARY [key|open|tls]...

The agents have the default preset, and bind all addresses of a network namespace of their own. The script
needs `unshare`, `ip` and `openssl`.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from agents import ENV
from rolling import loaded_cluster, upgrade

OPTIONS = "--bind 0.0.0.0:{port} --state {name}"
MANUAL = Path(__file__).resolve().parents[2] / "docs/tcp-and-tls.md"


def with_key(old: Path, new: Path, secrets: Path) -> None:
    """Voters with a key, and the lease term of the templates of 0.2.0."""
    subprocess.run([old, "keygen", "--add", secrets / "keyring"], check=True)
    ENV["BRUIT_KEYRING"] = str(secrets / "keyring")

    with loaded_cluster(old, new, OPTIONS + " --lease-term 1s") as (load, workers):
        upgrade(load, workers, new)


def without_key(old: Path, new: Path, secrets: Path) -> None:
    """Voters without encryption."""
    ENV["BRUIT_KEYRING_TEXT"] = "unsealed"
    with loaded_cluster(old, new, OPTIONS) as (load, workers):
        upgrade(load, workers, new)


def over_tls(old: Path, new: Path, secrets: Path) -> None:
    """Voters with state directories and the manual's certificate."""
    commands = "openssl " + MANUAL.read_text().split("\nopenssl ", 1)[1].split("```")[0]
    subprocess.run(["sh", "-ec", commands], cwd=secrets, check=True, capture_output=True)
    ENV.update(
        BRUIT_TRANSPORT="tls",
        BRUIT_TLS_SERVER_NAME="shop",
        BRUIT_TLS_CA_FILE=str(secrets / "ca.crt"),
        BRUIT_TLS_CERT_FILE=str(secrets / "tls.crt"),
        BRUIT_TLS_KEY_FILE=str(secrets / "tls.key"),
    )

    with loaded_cluster(old, new, OPTIONS) as (load, workers):
        variables = {**ENV, "BRUIT_CLUSTER": "upgrade"}
        subprocess.run(
            [new, "config", "--check", "/dev/null"], env=variables, check=True, stdout=subprocess.DEVNULL
        )
        upgrade(load, workers, new)


DEPLOYMENTS = {"key": with_key, "open": without_key, "tls": over_tls}


def main() -> None:
    if len(sys.argv) < 3 or not set(sys.argv[3:]) <= DEPLOYMENTS.keys():
        sys.exit(__doc__)

    # Each deployment gets a process and a namespace, so that no member without a key faces a real network.
    if "UPGRADE_DEPLOYMENT" not in os.environ:
        for name in sys.argv[3:] or DEPLOYMENTS:
            print(f"=== {name}", flush=True)
            command = ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv]
            subprocess.run(command, env={**os.environ, "UPGRADE_DEPLOYMENT": name}, check=True)
        return

    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    ENV["BRUIT_PRESET"] = "lan"
    old, new = (Path(argument).resolve(strict=True) for argument in sys.argv[1:3])
    with tempfile.TemporaryDirectory() as secrets:
        DEPLOYMENTS[os.environ["UPGRADE_DEPLOYMENT"]](old, new, Path(secrets))


if __name__ == "__main__":
    main()
