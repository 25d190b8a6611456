"""Compares the interfaces that the manual shows with their records in this directory.

Each part is a module. Its record is the YAML file of the same name, with one line per entry. The module defines:

- `entries()`, which returns the current interface.
- `broken(old, new)`, which explains why a changed entry breaks its users.
- `REMEDY`, the advice on how to stay compatible.

`scripts/record-surface` records new entries, and the incompatible changes that the changelog announces. It reports
the other incompatible changes.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import yaml

from tests.compatibility import commands, peers, protocol, rest, sdk, settings, why

Entries = dict[str, Any]
PARTS: dict[str, ModuleType] = {
    part.__name__.rpartition(".")[2]: part for part in (commands, peers, protocol, rest, sdk, settings, why)
}
FOLDER = Path(__file__).parent
CHANGELOG = FOLDER.parents[1] / "CHANGELOG.md"
LAST_RESORT = "if users gain by the change, name it as code in a line of CHANGELOG.md, with its command or class"
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # ten times as fast


def recorded(name: str) -> Entries:
    """Read a part's recorded entries."""
    path = FOLDER / f"{name}.yaml"
    return yaml.load(path.read_text(), LOADER) if path.exists() else {}


def announcements(changelog: str) -> list[set[str]]:
    """Return the words that each line of the changelog's newest section has as code."""
    newest = changelog.split("\n## ")[1]
    return [set(_words(" ".join(re.findall(r"`([^`]+)`", line)))) for line in newest.splitlines()]


def _words(text: str) -> list[str]:
    return re.findall(r"[\w-]+", re.sub(r"<\d+>", "", text))  # an argument is announced by its command


def _is_announced(key: str, before: Entries, now: Entries, lines: list[set[str]]) -> bool:
    """Return whether a line names an entry together with its command, class or module, or announces that this has gone."""
    owner = re.sub(r"[ ./][^ ./]*$", "", key)
    has_owner = owner != key and owner in before
    names = set(_words(key)[-2:] if has_owner else _words(key)[-1:])
    if any(names <= line for line in lines):
        return True
    return has_owner and owner not in now and _is_announced(owner, before, now, lines)


def lost(part: ModuleType, before: Entries, now: Entries, changelog: str) -> dict[str, str]:
    """Return the entries whose changes break users of a released version without a word, each with the reason."""
    reasons = {key: broken for key in before if (broken := _broken(part, key, before[key], now))}
    if hasattr(part, "unexpected"):
        new = now.keys() - before.keys()
        reasons.update((key, why) for key in sorted(new) if (why := part.unexpected(key, now[key], before)))
    lines = announcements(changelog)
    return {key: why for key, why in reasons.items() if not _is_announced(key, before, now, lines)}


def _broken(part: ModuleType, key: str, old: Any, now: Entries) -> str:
    if key not in now:
        return "" if hasattr(part, "may_go") and part.may_go(key, now) else "it is gone"
    return "" if now[key] == old else part.broken(old, now[key])


def updated(part: ModuleType, before: Entries, now: Entries, changelog: str) -> Entries:
    """Return the record with the compatible and the announced changes applied."""
    refused = lost(part, before, now, changelog)
    accepted = {key: value for key, value in now.items() if key not in refused}
    return accepted | {key: before[key] for key in refused if key in before}


def written(entries: Entries) -> str:
    """Format a record with one line per entry, sorted, so that its diffs are easy to read."""
    lines = (
        yaml.safe_dump({key: value}, default_flow_style=True, width=sys.maxsize, sort_keys=False)
        for key, value in sorted(entries.items())
    )
    return "".join(f"{line.strip()[1:-1]}\n" for line in lines)


def main() -> int:
    """Update the records. Return 1 if an incompatible change is not announced."""
    problems = 0
    changelog = CHANGELOG.read_text()
    for name, part in PARTS.items():
        before, now = recorded(name), part.entries()
        after = updated(part, before, now, changelog)
        (FOLDER / f"{name}.yaml").write_text(written(after))
        for key in sorted(after.keys() - before.keys()):
            print(f"new in {name}: {key}")
        for key in sorted(before.keys() - after.keys()):
            print(f"removed from {name}: {key}")
        for key, reason in lost(part, before, now, changelog).items():
            print(f"LOST in {name}: {key}: {reason}; {part.REMEDY}, or, {LAST_RESORT}", file=sys.stderr)
            problems = 1
    return problems


if __name__ == "__main__":
    sys.exit(main())
