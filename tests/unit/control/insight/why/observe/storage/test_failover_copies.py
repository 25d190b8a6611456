"""A claim whose failover copy is behind, in `steer why` and in the metric of its alert."""

from __future__ import annotations

import pytest

from control.insight.state import storage
from steersman.document import Document
from steersman_common.volumes import failover
from tests.unit.control.insight.why.world import Scene


def claim(reason: str) -> Document:
    condition = {"type": failover.BEHIND, "status": "True", "reason": reason, "message": "The copy on n2 is old"}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"volumeName": "v"},
        "status": {"phase": "Bound", "conditions": [condition]},
    }


@pytest.mark.parametrize(
    ("reason", "health", "code"),
    [("", "FailoverCopyBehind", "failover-copy-behind"), (failover.FIRST_COPY, "Healthy", "first-failover-copy")],
)
def test_the_claim_is_fine_and_the_answer_quotes_the_condition(reason: str, health: str, code: str) -> None:
    world = Scene()
    world.put(claim(reason))
    answer = world.why("PersistentVolumeClaim", "data")
    assert (answer.state, answer.reason, answer.code) == ("fine", health, code)
    assert "the copy on n2 is old" in answer.cause


@pytest.mark.parametrize(("reason", "alerts"), [("", True), (failover.FIRST_COPY, False)])
def test_a_first_copy_raises_no_alert(reason: str, alerts: bool) -> None:
    assert bool(storage._failover_copy_behind(claim(reason))) == alerts


def test_a_claim_of_the_missing_class_leads_to_the_nodes() -> None:
    world = Scene()
    world.put(claim("") | {"spec": {"storageClassName": failover.CLASS}, "status": {"phase": "Pending"}})
    assert b"steer doctor" in world.why("PersistentVolumeClaim", "data").encode()
