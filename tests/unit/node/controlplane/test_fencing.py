"""When a node that is cut off from the control plane stops its pods."""

from __future__ import annotations

import math
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.wellknown import UNREACHABLE_TAINT
from steersman_node.controlplane.fencing import Terms, deadline, fence, next_deadline

LAST_HEARTBEAT = 100.0  # on the monotonic clock
LEASE_S = 8.0
LEASE_END = LAST_HEARTBEAT + LEASE_S
TERMS = Terms(acknowledged=LAST_HEARTBEAT, lease_s=LEASE_S)
NEVER = math.inf


def unreachable_for(seconds: int | None, effect: str = "NoExecute") -> dict[str, Any]:
    """Return a toleration of an unreachable node. None tolerates it forever."""
    return {"key": UNREACHABLE_TAINT, "operator": "Exists", "effect": effect, "tolerationSeconds": seconds}


def fenced_pod(*tolerations: dict[str, Any]) -> Pod:
    metadata = {"name": "db", "annotations": {"steersman.io/fencing": "lease"}}
    return Pod.from_dict({"metadata": metadata, "spec": {"containers": [], "tolerations": list(tolerations)}})


def ordinary_pod() -> Pod:
    return Pod.from_dict({"metadata": {"name": "web"}, "spec": {"containers": []}})


@pytest.mark.parametrize(
    ("tolerations", "tolerated_s"),
    [
        pytest.param([], 0, id="none"),
        pytest.param([unreachable_for(5)], 5, id="limited"),
        pytest.param([unreachable_for(None)], NEVER, id="unlimited"),
        pytest.param([unreachable_for(5), unreachable_for(60)], 5, id="the shorter of two"),
        pytest.param([unreachable_for(None), unreachable_for(5)], 5, id="limited and unlimited"),
        pytest.param([unreachable_for(-3)], 0, id="negative"),
        pytest.param([{"operator": "Exists"}], NEVER, id="of every taint"),
        pytest.param([unreachable_for(None, effect="NoSchedule")], 0, id="of another effect"),
    ],
)
def test_the_deadline_is_the_end_of_the_lease_plus_the_toleration(tolerations: Any, tolerated_s: float) -> None:
    assert deadline(fenced_pod(*tolerations), TERMS) == LEASE_END + tolerated_s


def test_a_pod_without_the_annotation_has_no_deadline() -> None:
    assert deadline(ordinary_pod(), TERMS) == NEVER


def test_a_node_that_never_had_a_session_sets_no_deadline() -> None:
    assert deadline(fenced_pod(), Terms(acknowledged=-math.inf, lease_s=0)) == NEVER


def test_a_pod_is_stopped_exactly_at_its_deadline() -> None:
    pods = {"limited": fenced_pod(unreachable_for(5)), "unlimited": fenced_pod(unreachable_for(None))}
    assert fence(pods, TERMS, now=LEASE_END + 4.99) == []
    assert [stopped.uid for stopped in fence(pods, TERMS, now=LEASE_END + 5)] == ["limited"]


def test_the_reason_names_the_lease_and_the_toleration() -> None:
    (stopped,) = fence({"db": fenced_pod(unreachable_for(5))}, TERMS, now=LAST_HEARTBEAT + 20)
    assert stopped.reason == (
        "no heartbeat was acknowledged for 20.0 s, which exceeds the lease of 8 s plus the pod's toleration of 5 s"
    )


def test_the_next_deadline_is_the_earliest() -> None:
    pods = [fenced_pod(unreachable_for(60)), fenced_pod(unreachable_for(5)), ordinary_pod()]
    assert next_deadline(pods, TERMS) == LEASE_END + 5


def test_a_node_without_pods_has_no_next_deadline() -> None:
    assert next_deadline([], TERMS) == NEVER
