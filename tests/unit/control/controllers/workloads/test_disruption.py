"""Disruption budgets' arithmetic."""

from __future__ import annotations

import datetime as dt
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman._reconciliation.intents import Patch, RecordEvent
from steersman.types.policy import PodDisruptionBudget
from steersman_control.controllers.workloads.disruption import DisruptionController, View, reconcile
from tests.unit.control.controllers.workloads.intents import DELETING, condition, event, of


def budget(status: dict[str, Any] | None = None, **spec: Any) -> PodDisruptionBudget:
    meta = {"name": "web", "namespace": "default", "uid": "u", "generation": 1, "resourceVersion": "9"}
    return PodDisruptionBudget.from_dict(
        {"metadata": meta, "spec": {"selector": {"matchLabels": {"app": "web"}}, **spec}, "status": status or {}}
    )


def written(view: View, now: dt.datetime) -> dict[str, Any]:
    patch = next(intent for intent in reconcile(view, now).intents if isinstance(intent, Patch))
    assert patch.revision == "9"  # only on the state that it was computed from: evictions write it too
    return patch.patch["status"]


@pytest.mark.parametrize(
    ("spec", "expected", "desired", "allowed"),
    [
        ({"minAvailable": 2}, 3, 2, 1),
        ({"minAvailable": 5}, 3, 5, 0),
        ({"minAvailable": "50%"}, 4, 2, 1),
        ({"maxUnavailable": 1}, 4, 3, 0),
        ({"maxUnavailable": "30%"}, 4, 2, 1),  # rounded up: 2 may be missing
        ({"maxUnavailable": "100%"}, 4, 0, 3),
        ({}, 0, 0, 0),
    ],
)
def test_what_may_go_follows_from_what_is_wanted_and_what_is_healthy(
    pod: Any, replica_set: Any, now: dt.datetime, spec: dict[str, Any], expected: int, desired: int, allowed: int
) -> None:
    owner = replica_set(replicas=4)
    pods = tuple(pod(name, owner=owner) for name in ("a", "b", "c"))
    view = View(budget(**spec), pods, {owner.uid: 4}, {one.uid: owner.uid for one in pods})
    status = written(view, now)
    assert (status["expectedPods"], status["desiredHealthy"], status["disruptionsAllowed"]) == (
        expected,
        desired,
        allowed,
    )
    assert status["currentHealthy"] == 3
    assert status["conditions"][0]["status"] == ("True" if allowed else "False")


def test_pods_that_are_unready_going_or_evicted_are_not_healthy(pod: Any, now: dt.datetime) -> None:
    pods = (pod("a"), pod("b", ready=False), pod("c", meta={"deletionTimestamp": "2026-01-01T12:00:00Z"}), pod("d"))
    status = written(View(budget({"disruptedPods": {"d": "2026-01-01T11:59:30Z"}}, minAvailable=1), pods), now)
    assert (status["currentHealthy"], status["disruptionsAllowed"]) == (1, 0)
    assert status["disruptedPods"] == {"d": "2026-01-01T11:59:30Z"}


def test_an_eviction_that_nothing_came_of_is_forgotten_after_two_minutes(pod: Any, now: dt.datetime) -> None:
    evicted = {"gone": "2026-01-01T11:59:59Z", "old": "2026-01-01T11:58:00Z", "new": "2026-01-01T11:59:00Z"}
    view = View(budget({"disruptedPods": evicted}, minAvailable=1), (pod("old"), pod("new")))
    result = reconcile(view, now)
    assert result.requeue_after == 60.0
    assert [intent.reason for intent in result.intents if isinstance(intent, RecordEvent)] == ["NotDeleted"]
    assert written(view, now)["disruptedPods"] == {"gone": None, "old": None, "new": "2026-01-01T11:59:00Z"}


def test_a_status_that_is_right_is_not_written(pod: Any, now: dt.datetime) -> None:
    first = written(View(budget(minAvailable=1), (pod("a"), pod("b"))), now)
    again = View(budget(first, minAvailable=1), (pod("a"), pod("b")))
    assert reconcile(again, now + dt.timedelta(hours=1)).intents == ()


async def test_any_kind_that_can_be_scaled_says_how_many_pods_there_should_be(pod: Any, now: dt.datetime) -> None:
    game = SimpleNamespace(KIND="GameSet", name="g", uid="uid-g")
    pods = [pod("a", owner=game), pod("b", owner=game)]
    held = {"PodDisruptionBudget": budget(maxUnavailable=1)}

    class Client:
        async def get(self, kind: str, name: str, namespace: str, *, subresource: str) -> Any:
            assert (kind, name, namespace, subresource) == ("apps/v1/GameSet", "g", "default", "scale")
            return {"metadata": {"uid": "uid-g"}, "spec": {"replicas": 2}}

    def cache(view: Any) -> Any:
        return SimpleNamespace(get=lambda *_: held.get(view.KIND), list=lambda *_: pods)

    controller = DisruptionController(SimpleNamespace(client=Client(), cache=cache))
    view = await controller.observe(("default", "web"), None)
    assert view is not None
    status = written(view, now)
    assert (status["expectedPods"], status["desiredHealthy"], status["disruptionsAllowed"]) == (2, 1, 1)


def test_pod_of_a_controller_without_a_scale_blocks_disruptions(pod: Any, now: dt.datetime) -> None:
    web, job = (SimpleNamespace(KIND=kind, name="web", uid=kind) for kind in ("ReplicaSet", "Job"))
    pods = (pod("a", owner=web), pod("b", owner=job))
    status = written(View(budget(maxUnavailable=1), pods, {"ReplicaSet": 1}, {pods[0].uid: "ReplicaSet"}), now)
    assert (status["disruptionsAllowed"], status["conditions"][0]["reason"]) == (0, "SyncFailed")


def test_finished_pod_of_a_controller_without_a_scale_does_not_block_disruptions(pod: Any, now: dt.datetime) -> None:
    web, job = (SimpleNamespace(KIND=kind, name="web", uid=kind) for kind in ("ReplicaSet", "Job"))
    pods = (pod("a", owner=web), pod("b", owner=job, phase="Succeeded", ready=False))
    status = written(View(budget(maxUnavailable=1), pods, {"ReplicaSet": 1}, {pods[0].uid: "ReplicaSet"}), now)
    assert status["disruptionsAllowed"] == 1


def test_finished_pods_are_expected_by_an_integer_min_available(pod: Any, now: dt.datetime) -> None:
    pods = (pod("a"), pod("b", phase="Failed", ready=False))
    assert written(View(budget(minAvailable=1), pods), now)["expectedPods"] == 2


async def test_custom_kind_named_like_a_built_in_one_is_asked_for_its_scale(pod: Any, now: dt.datetime) -> None:
    owner = {"apiVersion": "example.com/v1", "kind": "StatefulSet", "name": "s", "uid": "uid-s", "controller": True}
    pods, held = [pod("a", meta={"ownerReferences": [owner]})], {"PodDisruptionBudget": budget(maxUnavailable=1)}

    def cache(view: Any) -> Any:
        return SimpleNamespace(get=lambda *_: held.get(view.KIND), list=lambda *_: pods)

    client = SimpleNamespace(get=AsyncMock(return_value={"metadata": {"uid": "uid-s"}, "spec": {"replicas": 1}}))
    view = await DisruptionController(SimpleNamespace(client=client, cache=cache)).observe(("default", "web"), None)
    assert view is not None
    assert written(view, now)["disruptionsAllowed"] == 1


def test_a_new_verdict_keeps_other_conditions_and_the_time_of_the_last_transition(pod: Any, now: dt.datetime) -> None:
    other = {"type": "Other", "status": "True"}
    before = condition("DisruptionAllowed True SufficientPods", lastTransitionTime="earlier")
    web = budget({"conditions": [before, other]}, minAvailable=1)
    current = {"message": "", "observedGeneration": 1}
    assert written(View(web, (pod("a"), pod("b"))), now)["conditions"] == [other, before | current]
    insufficient = condition("DisruptionAllowed False InsufficientPods") | current
    assert written(View(web, (pod("a"),)), now)["conditions"] == [other, insufficient]


def test_an_unknown_size_is_reported_once_and_does_not_count_as_observed(pod: Any, now: dt.datetime) -> None:
    web, pods = budget(minAvailable="1%"), (pod("a", owner=SimpleNamespace(KIND="Job", name="j", uid="j")),)
    message = (
        'found no controllers for pod "a": Job j does not exist or has no scale subresource. Exclude the pod from the '
        "selector, or set minAvailable to an integer"
    )
    conditions = [condition(f"DisruptionAllowed False SyncFailed {message}", observedGeneration=0)]
    status = {"disruptionsAllowed": 0, "conditions": conditions}
    assert reconcile(View(web, pods), now).intents == (
        Patch.of(web, {"status": status}, subresource="status", if_unchanged=True),
        event(web, f"Warning CalculateExpectedPodCountFailed {message}"),
    )
    assert reconcile(View(budget(status, minAvailable="1%"), pods), now).intents == ()


def test_unmanaged_pods_and_evictions_without_effect_get_warnings(pod: Any, replica_set: Any, now: dt.datetime) -> None:
    evicted = {"leaving": "2026-01-01T11:59:59Z", "a": "2026-01-01T11:00:00Z", "b": "2026-01-01T11:58:01Z"}
    web, rs = budget({"disruptedPods": evicted}, minAvailable="34%"), replica_set()
    pods = (pod("a"), pod("b", owner=rs), pod("leaving", owner=rs, meta=dict(DELETING)))
    view = View(web, pods, {rs.uid: 3}, {one.uid: rs.uid for one in pods[1:]})
    assert of(reconcile(view, now), RecordEvent) == [
        event(pods[0], "Warning NotDeleted Pod was expected by PDB to be deleted but it wasn't"),
        event(
            web,
            "Warning UnmanagedPods Pods selected by this PodDisruptionBudget (selector: web) were found to be unmanaged: a",
        ),
    ]
    status = written(view, now)
    assert (status["desiredHealthy"], status["disruptedPods"]) == (2, {"leaving": None, "a": None, "b": evicted["b"]})
