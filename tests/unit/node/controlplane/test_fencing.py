from __future__ import annotations

import math
from typing import Any

import pytest

from node.controlplane.fencing import UNREACHABLE, Terms, deadline, fence, next_deadline
from steersman.types import Pod

LEASE = {"annotations": {"steersman.io/fencing": "lease"}}


def tolerating(pod: Any, name: str, *seconds: float | None) -> Pod:
    tolerations = [
        {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
        | ({} if s is None else {"tolerationSeconds": s})
        for s in seconds
    ]
    return Pod.from_dict(pod(name, tolerations=tolerations, metadata=LEASE))


@pytest.mark.parametrize(
    ("seconds", "at"),
    [((), 18.0), ((5,), 23.0), ((None,), math.inf), ((5, 60), 23.0), ((None, 5), 23.0), ((-3,), 18.0)],
)
def test_a_pod_lives_for_the_lease_and_its_shortest_toleration(pod: Any, seconds: Any, at: float) -> None:
    assert deadline(tolerating(pod, "p", *seconds), Terms(10.0, 8.0)) == at


def test_a_toleration_of_everything_counts_and_one_of_other_taints_does_not(pod: Any) -> None:
    everything = Pod.from_dict(pod(tolerations=[{"operator": "Exists"}], metadata=LEASE))
    other = Pod.from_dict(
        pod(tolerations=[{"key": UNREACHABLE, "operator": "Exists", "effect": "NoSchedule"}], metadata=LEASE)
    )
    assert deadline(everything, Terms(0, 8)) == math.inf
    assert deadline(other, Terms(0, 8)) == 8


def test_only_pods_that_ask_for_it_are_fenced_unless_an_older_leader_counts_on_all(pod: Any) -> None:
    plain = Pod.from_dict(pod())
    assert deadline(plain, Terms(0, 8)) == math.inf
    assert deadline(plain, Terms(0, 8, everyone=True)) == 8
    assert deadline(tolerating(pod, "p"), Terms(-math.inf, 0)) == math.inf, "no control plane ever counted on this node"


def test_the_fence_falls_exactly_at_the_deadline_and_says_why(pod: Any) -> None:
    pods = {"a": tolerating(pod, "a", 5), "b": tolerating(pod, "b", None)}
    terms = Terms(10.0, 8.0)
    assert fence(pods, terms, 22.99) == []
    (stopped,) = fence(pods, terms, 23.0)
    assert stopped.uid == "a"
    assert "13.0 s" in stopped.reason
    assert "8 s" in stopped.reason
    assert next_deadline(pods.values(), terms) == 23.0
    assert next_deadline([], terms) == math.inf
