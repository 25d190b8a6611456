"""What a node's report about an expansion does to a claim's status."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.v1.node_pb2 import ClaimExpansion, GrownClaim
from steersman_control.sessions.expansions import claim_status

NOW = "2026-01-01T00:00:00Z"
WAITING = {"type": "FileSystemResizePending", "status": "True"}


def resizing(step: str, allocated: str = "9Gi") -> dict[str, Any]:
    return {
        "capacity": {"storage": "1Gi"},
        "allocatedResources": {"storage": allocated},
        "allocatedResourceStatuses": {"storage": step},
        "conditions": [WAITING],
    }


def test_an_expansion_that_begins_is_in_progress() -> None:
    status = claim_status(resizing("NodeResizePending"), ClaimExpansion(capacity="9Gi"), NOW)
    assert status == resizing("NodeResizeInProgress")


@pytest.mark.parametrize(("infeasible", "step"), [(False, "NodeResizeInProgress"), (True, "NodeResizeInfeasible")])
def test_a_final_error_becomes_a_condition(infeasible: bool, step: str) -> None:
    report = ClaimExpansion(capacity="9Gi", error="too large", infeasible=infeasible)
    message = "failed to expand pvc with too large"
    error = {"type": "NodeResizeError", "status": "True", "message": message, "lastTransitionTime": NOW}
    assert claim_status(resizing("NodeResizePending"), report, NOW) == resizing(step) | {"conditions": [WAITING, error]}


def test_a_repeated_error_with_another_text_changes_nothing() -> None:
    failed = claim_status(resizing("NodeResizePending"), ClaimExpansion(capacity="9Gi", error="request 1"), NOW)
    assert claim_status(failed, ClaimExpansion(capacity="9Gi", error="request 2"), NOW) == failed


@pytest.mark.parametrize("status", [resizing("NodeResizePending", "5Gi"), resizing("ControllerResizeInProgress")])
def test_a_late_failure_does_not_affect_the_next_expansion(status: dict[str, Any]) -> None:
    assert claim_status(status, ClaimExpansion(capacity="9Gi", error="too large", infeasible=True), NOW) == status


def test_a_late_success_does_not_complete_a_larger_expansion() -> None:
    status = resizing("NodeResizePending")
    assert claim_status(status, GrownClaim(capacity="2Gi"), NOW) == status | {"capacity": {"storage": "2Gi"}}


def test_a_late_success_does_not_shrink_the_capacity() -> None:
    status = {"capacity": {"storage": "3Gi"}}
    assert claim_status(status, GrownClaim(capacity="2Gi"), NOW) == status


def test_a_claim_of_an_older_resizer_gets_the_error_but_no_step() -> None:
    old = {"capacity": {"storage": "1Gi"}, "conditions": [WAITING]}
    status = claim_status(old, ClaimExpansion(capacity="9Gi", error="too large", infeasible=True), NOW)
    assert [condition["type"] for condition in status["conditions"]] == ["FileSystemResizePending", "NodeResizeError"]
    assert "allocatedResourceStatuses" not in status
