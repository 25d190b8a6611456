"""Explains a PythonPolicy whose function has failed, and what that failure refuses."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.document import Document
from steersman_common.pythonpolicies import FAILURE, how_to_repair, reported_failure
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.explanation import Explanation, Field, wrong

RESOURCE: Final = "pythonpolicies.steersman.io"


def examine(policy: Document) -> Iterator[Explanation]:
    """Quote the failure in the policy's status."""
    if failure := reported_failure(policy):
        cause = Cause("policy-failed", "its function {error}", error=failure)
        yield wrong("has failed recently", cause, how_to_repair(policy["metadata"]["name"]))


def failure_in(message: str) -> Explanation | None:
    """Explain a message that a function of a PythonPolicy failed."""
    match = FAILURE.search(message)
    if match is None:
        return None
    name = match["policy"]
    cause = Cause(
        "policy-failed",
        "{object} fails on it: {error}",
        object=Ref("PythonPolicy", "", name),
        error=message[match.end() :].rstrip("."),
    )
    return wrong("", cause, how_to_repair(name), Field("spec", "PythonPolicy", name))
