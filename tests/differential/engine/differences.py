"""Finds the differences between two observations, and decides whether a sequence can continue after them."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, replace

from tests.differential.engine import accepted, disclosure
from tests.differential.engine.documents import ABSENT, Json, differing_values
from tests.differential.engine.steps import Step

MAX_PER_STEP = 16
MESSAGE_START, MESSAGE_END = 600, 200  # characters that are kept of a long message
# After a difference in these fields, both clusters still store the same spec.
_SUPERFICIAL = re.compile(
    r"\.(reason|causes|warned|columns|rows|items|remaining|events|noop|values|compiles|reviews|output|shown)"
    r"|\.object\.(status|metadata\.generation)|.*last-applied"
)


@dataclass(frozen=True)
class Difference:
    """One value that differs.

    Attributes:
        step: the index of the step that showed it.
        resource: such as `pods/status`. For a step without a path, that of the last request.
        field: the path in the observation.
        message: the errors or warnings of both clusters.
        accepted_as: the name of its entry in accepted.toml, if it has one.
        repeated: the write that an `again` step has repeated. Refused writes and reads may have followed it.
        is_excess: Steersman allowed or showed more than Kubernetes.
    """

    step: int
    verb: str
    resource: str
    field: str
    kubernetes: Json
    steersman: Json
    message: str = ""
    accepted_as: str = ""
    repeated: str = ""
    is_excess: bool = False

    @property
    def is_server_error(self) -> bool:
        return self.field == ".code" and (self.steersman or 0) >= 500

    @property
    def signature(self) -> str:
        """Describe the difference without the names and values of one example."""
        field = re.sub(r'(\.spec\.jobTemplate)?\.spec\.template|k:\{.*?\}|v:"[^"]*"', "", self.field)
        field = re.sub(r"^(\.owners\.)[^.]*?(Apply|Update) \S+?v\d\w*", r"\1\2", field)
        describe = str if self.field in (".code", ".noop") else _shape
        return f"{self.resource} {self.verb} {field}: {describe(self.kubernetes)} | {describe(self.steersman)}"

    def __str__(self) -> str:
        values = f"Kubernetes {json.dumps(self.kubernetes)[:300]}, Steersman {json.dumps(self.steersman)[:300]}"
        return f"step {self.step}, {self.verb} {self.resource}, {self.field}: {values} {self.message}".strip()


def _shape(value: Json) -> str:
    return json.dumps(value) if value in (ABSENT, None, "", 0, [], {}) else type(value).__name__


def _shortened(message: str) -> str:
    """Keep the start and the end of a long message. A patch's error quotes the whole object before its cause."""
    text = " ".join(message.split())
    return text if len(text) <= MESSAGE_START + MESSAGE_END else f"{text[:MESSAGE_START]} ... {text[-MESSAGE_END:]}"


def unlisted(differences: list[Difference]) -> list[Difference]:
    return [difference for difference in differences if not difference.accepted_as]


def compare(steps: list[Step], kubernetes: Json, steersman: Json) -> list[Difference]:
    """Compare the observations of the last of these steps."""
    messages = [_shortened(observation.get("message", "")) for observation in (kubernetes, steersman)]
    message = "Kubernetes: {} Steersman: {}".format(*messages) if any(messages) else ""
    if kubernetes.get("code") != steersman.get("code"):
        values = [(".code", kubernetes.get("code"), steersman.get("code"))]
        if min(kubernetes.get("code") or 0, steersman.get("code") or 0) >= 400:  # an error can show something too
            values += differing_values(kubernetes.get("shown", {}), steersman.get("shown", {}), ".shown")
    else:
        values = [
            value for value in differing_values(kubernetes, steersman) if value[0] not in (".message", ".repeated")
        ]
    differences = []
    for field, theirs, ours in values:
        is_excess = disclosure.is_excess(steps[-1], field, kubernetes, steersman)
        difference = Difference(len(steps) - 1, steps[-1].verb, _resource(steps), field, theirs, ours, message)
        difference = replace(difference, repeated=steersman.get("repeated", ""), is_excess=is_excess)
        differences.append(replace(difference, accepted_as=accepted.find(difference, steps)))
    differences = [
        replace(difference, accepted_as=difference.accepted_as or accepted.find_cause(difference, differences))
        for difference in differences
    ]
    in_content = [
        difference
        for difference in unlisted(differences)
        if difference.field.startswith(".object") and not _SUPERFICIAL.match(difference.field)
    ]
    if not in_content:
        return differences
    # Different content implies different owners and generations.
    return in_content[:MAX_PER_STEP] + [difference for difference in differences if difference.is_excess]


def _resource(steps: list[Step]) -> str:
    """Return the resource and subresource of the last request."""
    path = next((step.path for step in reversed(steps) if step.path), "").partition("?")[0]
    segments = re.sub(r"^/(api/v1|apis/[^/]+/[^/]+)/(namespaces/\$NS/)?", "", path).split("/")
    return "/".join(segments[::2])


def has_diverged(difference: Difference, step: Step) -> bool:
    """Return whether the clusters now hold different objects, so that further steps would show only the consequences."""
    if difference.field == ".code":
        both_refused = min(difference.kubernetes or 0, difference.steersman or 0) >= 400
        return not (both_refused or step.stores_nothing)
    if difference.field == ".more":  # only one cluster has a next page
        return True
    if difference.accepted_as:
        return accepted.entries()[difference.accepted_as].ends_sequence
    if step.verb == "settle":
        return "[]" not in difference.field or difference.field.endswith((".state", ".replicas", ".volumeName"))
    return not (step.stores_nothing or _SUPERFICIAL.match(difference.field))
