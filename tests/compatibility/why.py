"""What scripts use of `steer why`: the codes of causes, the JSON fields, the states and reasons, and `why-ignore`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from steersman.answers import Answer, ProblemRecords
from steersman_control.insight.health import Reason, State
from tests.reference.causes import declarations

REMEDY = "keep its name and meaning"
ROOT = Path(__file__).resolve().parents[2]


def entries() -> dict[str, Any]:
    interface = {f"code {declaration.code}": "produced" for declaration in declarations()}
    interface.update((f"state {state}", "produced") for state in State)
    interface.update((f"reason {reason}", "produced") for reason in Reason)
    interface.update((f"why-ignore {rule}", "read") for rule in _ignorable_rules())
    interface.update(_fields())
    return interface


def _ignorable_rules() -> list[str]:
    """Return the rules that the manual offers for the annotation, and that an examiner names."""
    manual = (ROOT / "docs/reference/diagnostics.md").read_text()
    section = manual.partition("## Rules of steer why")[2].partition("\n## ")[0]
    examiners = "".join(
        path.read_text() for path in (ROOT / "control/steersman_control/insight/why/observe").rglob("*.py")
    )
    return [rule for rule in re.findall(r"`([a-z-]+)`", section) if f'"{rule}"' in examiners]


def _fields() -> Iterator[tuple[str, str]]:
    """Yield the JSON name and the type of each field that `-o json` can print."""
    _, schemas = msgspec.json.schema_components((Answer, ProblemRecords), ref_template="{name}")
    for name, schema in schemas.items():
        for field, definition in schema["properties"].items():
            yield f"field {name}.{field}", _type_of(definition)


def _type_of(definition: dict[str, Any]) -> str:
    if "anyOf" in definition:
        return " or ".join(sorted(map(_type_of, definition["anyOf"])))
    if "items" in definition:
        return f"array of {_type_of(definition['items'])}"
    return definition.get("$ref") or definition["type"]


def broken(old: str, new: str) -> str:
    """Return why a change breaks existing scripts."""
    return f"it was {old} and is {new}"
