"""Matches differences against accepted.toml, which describes its format."""

from __future__ import annotations

import json
import re
import tomllib
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import msgspec

from tests.differential.engine.steps import Step

if TYPE_CHECKING:
    from tests.differential.engine.differences import Difference

FILE = Path(__file__).parents[1] / "accepted.toml"
_OBJECT_IN_REVIEW = re.compile(r"^\.reviews\.\w+\[\]\.(object|oldObject)(?=\.(object|owners)\.)")


class Entry(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    category: Literal["documented", "harmless", "wording", "timing", "version", "kubernetes-fault"]
    field: str
    row: str = ""
    reason: str = ""
    verb: str = ".*"
    resource: str = ".*"
    kubernetes: str = ".*"
    steersman: str = ".*"
    message: str = ""
    request: str = ""
    history: str = ""
    overlap: bool = False
    consequences: str = ""
    ends_sequence: bool = False
    excess: bool = False

    def matches(self, difference: Difference, steps: list[Step]) -> bool:
        paths = difference.field, _OBJECT_IN_REVIEW.sub("", difference.field)
        return bool(
            self.excess == difference.is_excess
            and any(re.fullmatch(self.field, path) for path in paths)
            and re.fullmatch(self.verb, difference.verb)
            and re.fullmatch(self.resource, difference.resource)
            and re.fullmatch(self.kubernetes, json.dumps(difference.kubernetes))
            and re.fullmatch(self.steersman, json.dumps(difference.steersman))
            and (not self.overlap or set(difference.kubernetes.split()) & set(difference.steersman.split()))
            and re.search(self.message, difference.message, re.DOTALL)
            and re.search(self.request, difference.repeated or describe(_last_request(steps)))
            and (not self.history or re.search(self.history, " ".join(map(describe, steps))))
        )


@cache
def entries() -> dict[str, Entry]:
    return msgspec.convert(tomllib.loads(FILE.read_text()), dict[str, Entry])


def find(difference: Difference, steps: list[Step]) -> str:
    """Return the name of the first entry that accepts a difference in the last of these steps, or ""."""
    if difference.is_server_error:
        return ""
    return next((name for name, entry in entries().items() if entry.matches(difference, steps)), "")


def find_cause(difference: Difference, others: list[Difference]) -> str:
    """Return the entry that has accepted another difference of the same step, and names this one as its consequence."""
    if difference.is_excess:
        return ""
    for name in filter(None, (other.accepted_as for other in others)):
        if re.fullmatch(entries()[name].consequences, difference.field):
            return name
    return ""


def _last_request(steps: list[Step]) -> Step:
    return next(step for step in reversed(steps) if step.verb not in ("settle", "again", "wait"))


def describe(step: Step) -> str:
    body = json.dumps(step.body) if step.text is None else step.text
    description = f"{step.verb} {step.path} {json.dumps(step.query)} {body}"
    if step.headers:
        description += f" with {json.dumps(step.headers)}"
    if step.caller:
        description += f" as {step.caller}"
    return description if step.interface == "rest" else f"{description} over {step.interface}"
