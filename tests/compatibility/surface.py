"""Compares Steersman's public interfaces with their records in this directory.

Each part is a module. Its record is the YAML file of the same name, with one line per entry. The module defines:

- `entries()`, which returns the current interface.
- `broken(old, new)`, which explains why a changed entry breaks its users.
- `REMEDY`, the advice on how to stay compatible.

`scripts/record-surface` records new entries, and reports incompatible changes.
"""

from __future__ import annotations

import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import yaml

from tests.compatibility import commands, protocol, rest, sdk, settings, why

Entries = dict[str, Any]
PARTS: dict[str, ModuleType] = {
    part.__name__.rpartition(".")[2]: part for part in (commands, protocol, rest, sdk, settings, why)
}
FOLDER = Path(__file__).parent
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # ten times as fast


def recorded(name: str) -> Entries:
    """Read a part's recorded entries."""
    path = FOLDER / f"{name}.yaml"
    return yaml.load(path.read_text(), LOADER) if path.exists() else {}


def lost(part: ModuleType, before: Entries, now: Entries) -> dict[str, str]:
    """Return the entries whose changes break users of a released version, each with the reason."""
    reasons = {key: broken for key, old in before.items() if (broken := _broken(part, old, now.get(key)))}
    if hasattr(part, "unexpected"):
        new = now.keys() - before.keys()
        reasons.update((key, why) for key in sorted(new) if (why := part.unexpected(key, now[key], before)))
    return reasons


def _broken(part: ModuleType, old: Any, new: Any) -> str:
    return "it is gone" if new is None else "" if new == old else part.broken(old, new)


def grown(part: ModuleType, before: Entries, now: Entries) -> Entries:
    """Return the record with all compatible changes applied. Incompatible changes are not recorded."""
    incompatible = lost(part, before, now)
    return before | {key: value for key, value in now.items() if key not in incompatible}


def written(entries: Entries) -> str:
    """Format a record with one line per entry, sorted, so that its diffs are easy to read."""
    lines = (
        yaml.safe_dump({key: value}, default_flow_style=True, width=sys.maxsize, sort_keys=False)
        for key, value in sorted(entries.items())
    )
    return "".join(f"{line.strip()[1:-1]}\n" for line in lines)


def main() -> int:
    """Update the records. Return 1 if there is an incompatible change."""
    problems = 0
    for name, part in PARTS.items():
        before, now = recorded(name), part.entries()
        after = grown(part, before, now)
        (FOLDER / f"{name}.yaml").write_text(written(after))
        for key in sorted(after.keys() - before.keys()):
            print(f"new in {name}: {key}")
        for key, reason in lost(part, before, now).items():
            print(f"LOST in {name}: {key}: {reason}; {part.REMEDY}", file=sys.stderr)
            problems = 1
    return problems


if __name__ == "__main__":
    sys.exit(main())
