"""What programs can use, as recorded in the files beside this one, and as it is now.

Each part is a module with `entries()`, what there is now; `broken(old, new)`, why an entry that changed breaks who uses
it; and `REMEDY`, how to keep it working. Its record is the YAML file of the same name, one line for each entry.

    scripts/record-surface      adds what is new, and says what was lost
"""

from __future__ import annotations

import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import yaml

from tests.compatibility import commands, protocol, rest, sdk, settings

Entries = dict[str, Any]
PARTS: dict[str, ModuleType] = {
    part.__name__.rpartition(".")[2]: part for part in (commands, protocol, rest, sdk, settings)
}
FOLDER = Path(__file__).parent
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # ten times as fast


def recorded(name: str) -> Entries:
    """A part's record."""
    path = FOLDER / f"{name}.yaml"
    return yaml.load(path.read_text(), LOADER) if path.exists() else {}


def lost(part: ModuleType, before: Entries, now: Entries) -> dict[str, str]:
    """What breaks who uses a released version: entry → why."""
    found = {key: broken for key, old in before.items() if (broken := _broken(part, old, now.get(key)))}
    if hasattr(part, "unexpected"):
        new = now.keys() - before.keys()
        found.update((key, why) for key in sorted(new) if (why := part.unexpected(key, now[key], before)))
    return found


def _broken(part: ModuleType, old: Any, new: Any) -> str:
    return "it is gone" if new is None else "" if new == old else part.broken(old, new)


def grown(part: ModuleType, before: Entries, now: Entries) -> Entries:
    """The record with what is new in it. What was lost stays as it was."""
    kept = lost(part, before, now)
    return before | {key: value for key, value in now.items() if key not in kept}


def written(entries: Entries) -> str:
    """A record's text: sorted, a line for each entry, so that a change shows as what it is."""
    lines = (
        yaml.safe_dump({key: value}, default_flow_style=True, width=sys.maxsize, sort_keys=False)
        for key, value in sorted(entries.items())
    )
    return "".join(f"{line.strip()[1:-1]}\n" for line in lines)


def main() -> int:
    """Record again; returns 1 when something was lost."""
    problems = 0
    for name, part in PARTS.items():
        before, now = recorded(name), part.entries()
        after = grown(part, before, now)
        (FOLDER / f"{name}.yaml").write_text(written(after))
        for key in sorted(after.keys() - before.keys()):
            print(f"new in {name}: {key}")
        for key, why in lost(part, before, now).items():
            print(f"LOST in {name}: {key}: {why}; {part.REMEDY}", file=sys.stderr)
            problems = 1
    return problems


if __name__ == "__main__":
    sys.exit(main())
