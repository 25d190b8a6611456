"""Explains a PythonPolicy whose function has failed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.insight.why.cause import Cause
from control.insight.why.explanation import Explanation, wrong
from steersman.document import Document
from steersman_common.pythonpolicies import how_to_repair, reported_failure

RESOURCE: Final = "pythonpolicies.steersman.io"


def examine(policy: Document) -> Iterator[Explanation]:
    """Quote the failure in the policy's status."""
    if failure := reported_failure(policy):
        cause = Cause("policy-failed", "its function {error}", error=failure)
        yield wrong("has failed recently", cause, how_to_repair(policy["metadata"]["name"]))
