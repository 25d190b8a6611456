"""Matches differences against accepted.toml, which describes its format."""

from __future__ import annotations

import json
import re
import tomllib
from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from tests.differential.nodes.cases import Case
from tests.differential.nodes.facts import Difference


class Entry(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    category: Literal[
        "documented", "harmless", "equivalent", "minor", "wording", "timing", "version", "kubernetes-fault"
    ]
    fact: str
    row: str = ""
    reason: str = ""
    kubernetes: str = ".*"
    steersman: str = ".*"
    case: tuple[str, ...] = ()
    consequences: str = ""

    def matches(self, difference: Difference, case: Case) -> bool:
        return bool(
            re.fullmatch(self.fact, difference.fact)
            and re.fullmatch(self.kubernetes, json.dumps(difference.kubernetes))
            and re.fullmatch(self.steersman, json.dumps(difference.steersman))
            and all(re.search(pattern, case.text) for pattern in self.case)
        )


@cache
def entries() -> dict[str, Entry]:
    return msgspec.convert(tomllib.loads(Path(__file__).with_suffix(".toml").read_text()), dict[str, Entry])


def classify(differences: list[Difference], case: Case) -> list[tuple[Difference, str]]:
    """Return each difference of a case with the name of the entry that accepts it, or with ""."""
    names = [
        next((name for name, entry in entries().items() if entry.matches(difference, case)), "")
        for difference in differences
    ]
    causes = sorted(set(filter(None, names)))

    def cause_of(difference: Difference) -> str:
        return next((name for name in causes if re.fullmatch(entries()[name].consequences, difference.fact)), "")

    return [(difference, name or cause_of(difference)) for difference, name in zip(differences, names, strict=True)]
