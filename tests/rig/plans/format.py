#!/usr/bin/env python3
"""Rewrites the regression plans and the mutants' plans with one line per field, setting and act."""

import json
from pathlib import Path
from typing import Any


def format_field(name: str, value: Any) -> str:
    if name not in ("settings", "acts") or not value:
        return f'  "{name}": {json.dumps(value)}'

    items = ",\n".join(f"    {json.dumps(item)}" for item in value)
    return f'  "{name}": [\n{items}\n  ]'


def main() -> None:
    regressions = Path(__file__).resolve().parent
    for path in [*regressions.rglob("*.json"), *regressions.parents[1].glob("mutants/plans/*.json")]:
        plan = json.loads(path.read_bytes())
        fields = ",\n".join(format_field(name, value) for name, value in plan.items())
        path.write_text(f"{{\n{fields}\n}}\n")


if __name__ == "__main__":
    main()
