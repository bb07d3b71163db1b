#!/usr/bin/env python3
"""Converts between the seed files in fuzz/seeds and corpus directories for libFuzzer.

A seed file has one input per line, in hex. A space and a name may follow.
"""

import argparse
import hashlib
from pathlib import Path

FUZZ = Path(__file__).resolve().parent


def default_name(data: bytes) -> str:
    """Returns the file name that libFuzzer gives an input."""
    return hashlib.sha1(data, usedforsecurity=False).hexdigest()


def unpack(seeds: Path, corpus: Path) -> None:
    """Adds the seeds to the corpus, and keeps its other inputs."""
    corpus.mkdir(parents=True, exist_ok=True)
    for line in seeds.read_text().splitlines():
        digits, _, name = line.partition(" ")
        data = bytes.fromhex(digits)
        (corpus / (name or default_name(data))).write_bytes(data)


def pack(corpus: Path, seeds: Path) -> None:
    """Replaces the seeds with the inputs of the corpus."""
    lines = []
    for file in sorted(corpus.iterdir()):
        data = file.read_bytes()
        suffix = "" if file.name == default_name(data) else f" {file.name}"
        lines.append(f"{data.hex()}{suffix}\n")

    seeds.write_text("".join(lines))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["unpack", "pack"])
    parser.add_argument(
        "directory",
        nargs="?",
        type=Path,
        default=FUZZ / "corpus",
        help="has one subdirectory per target (default: fuzz/corpus, which cargo fuzz reads)",
    )
    args = parser.parse_args()

    if args.action == "unpack":
        for seeds in FUZZ.glob("seeds/*.txt"):
            unpack(seeds, args.directory / seeds.stem)
        return

    corpora = [args.directory / target.stem for target in FUZZ.glob("fuzz_targets/*.rs")]
    corpora = [corpus for corpus in corpora if corpus.is_dir()]
    if not corpora:
        parser.error(f"no corpus found: {args.directory} has no subdirectory named after a target")
    for corpus in corpora:
        pack(corpus, FUZZ / "seeds" / f"{corpus.name}.txt")


if __name__ == "__main__":
    main()
