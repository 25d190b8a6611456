from __future__ import annotations

import datetime as dt
import math
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import msgspec
import pytest

from steersman._reconciliation.intents import Delete, Patch, RecordEvent
from steersman.clock import ManualClock, rfc3339
from steersman.types import Node
from steersman.types.core import Taint, Toleration
from steersman_control.controllers.nodes.nodelifecycle import MARGIN_S, NodeLifecycle, Options, View, reconcile
from steersman_control.scheduler.taints import eviction_time

LEASE = 8.0
UNREACHABLE = "node.kubernetes.io/unreachable"
NOT_READY = "node.kubernetes.io/not-ready"


def node(ready: str | None = "True", taints: Any = (), **spec: Any) -> Node:
    conditions = [{"type": "Ready", "status": ready}] if ready else []
    return Node.from_dict(
        {
            "metadata": {"name": "n1", "uid": "n", "resourceVersion": "4"},
            "spec": {"taints": list(taints), **spec},
            "status": {"conditions": conditions},
        }
    )


def view(one: Node | None, pods: tuple[Any, ...] = (), silence: float = 0.5, missing: float = 0.0) -> View:
    return View("n1", one, pods, silence, LEASE, missing)


def taints(result: Any) -> set[tuple[str, str]] | None:
    for intent in result.intents:
        if isinstance(intent, Patch) and "spec" in intent.patch:
            return {(t["key"], t["effect"]) for t in intent.patch["spec"]["taints"]}
    return None


ReplicaSet = SimpleNamespace(KIND="ReplicaSet", name="owner", uid="o")
StatefulSet = SimpleNamespace(KIND="StatefulSet", name="owner", uid="o")


def tolerant(pod: Any, seconds: int | None, owner: Any = ReplicaSet, **more: Any) -> Any:
    limit = {} if seconds is None else {"tolerationSeconds": seconds}
    one = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", **limit}
    return pod("p", node="n1", owner=owner, tolerations=[one], **more)


def test_a_heard_node_is_looked_at_again_when_its_grace_ends(now: Any) -> None:
    result = reconcile(view(node(), silence=3.0), now)
    assert result.intents == ()
    assert result.requeue_after == pytest.approx(LEASE + MARGIN_S - 3.0, abs=0.1)


def test_pods_do_not_stay_running_while_no_node_is_heard_from(pod: Any, now: Any) -> None:
    result = reconcile(replace(view(node("Unknown"), (tolerant(pod, None),), silence=21.0), deaf=True), now)
    (status,) = [intent.patch["status"] for intent in result.intents if "status" in getattr(intent, "patch", ())]
    assert status["reason"] == "NodeNotReady"
    assert "conditions" not in status  # Services keep their endpoints


def test_a_silent_node_is_unknown_tainted_and_its_pods_unready(pod: Any, now: Any) -> None:
    result = reconcile(view(node(), (tolerant(pod, 5),), silence=10.0), now)
    first, unknown, unready = result.intents
    assert taints(result) == {(UNREACHABLE, "NoSchedule"), (UNREACHABLE, "NoExecute")}
    assert first.revision == "4"
    assert unknown.patch["status"]["conditions"][0]["status"] == "Unknown"
    assert unready.patch["status"]["conditions"][0] == {
        "type": "Ready",
        "status": "False",
        "reason": "NodeNotReady",
        "message": "Node n1 has stopped sending heartbeats.",
        "lastTransitionTime": "2026-01-01T12:00:00Z",
    }
    assert result.requeue_after == 5.0


@pytest.mark.parametrize(
    ("one", "expected"),
    [
        (node("False"), {(NOT_READY, "NoSchedule"), (NOT_READY, "NoExecute")}),
        (node(None), {(NOT_READY, "NoSchedule"), (NOT_READY, "NoExecute")}),
        (node("True", unschedulable=True), {("node.kubernetes.io/unschedulable", "NoSchedule")}),
        (node("True", [{"key": UNREACHABLE, "effect": "NoExecute"}]), set()),
        (node("True", [{"key": "mine", "effect": "NoSchedule"}]), None),
    ],
)
def test_taints_follow_the_conditions_and_leave_others_alone(one: Node, expected: Any, now: Any) -> None:
    assert taints(reconcile(view(one), now)) == expected


def test_tolerations_of_a_users_taint_count_from_when_it_was_seen(now: Any) -> None:
    (patch,) = reconcile(view(node("True", [{"key": "mine", "effect": "NoExecute"}])), now).intents
    (taint,) = patch.patch["spec"]["taints"]
    assert taint == {"key": "mine", "effect": "NoExecute", "timeAdded": rfc3339(now)}
    assert reconcile(view(node("True", [taint])), now).intents == ()


def lost(now: dt.datetime, since: float) -> Node:
    added = (now - dt.timedelta(seconds=since)).strftime("%Y-%m-%dT%H:%M:%SZ")
    return node("Unknown", [{"key": UNREACHABLE, "effect": e, "timeAdded": added} for e in ("NoSchedule", "NoExecute")])


def deletions(result: Any) -> list[tuple[str, int | None]]:
    return [(intent.name, intent.grace) for intent in result.intents if isinstance(intent, Delete)]


@pytest.mark.parametrize(
    ("tolerated", "since", "silence", "evicted"),
    [
        (5, 4, 14.0, False),
        (5, 5, 15.0, True),
        (None, 500, 510.0, False),
        (0, 0, 10.0, True),
        (5, 60, 1.0, False),  # heard from again: the taint is about to go
    ],
)
def test_pods_of_a_lost_node_are_replaced_and_go_when_it_has_stopped_them(
    pod: Any, now: Any, tolerated: int | None, since: float, silence: float, evicted: bool
) -> None:
    result = reconcile(view(lost(now, since), (tolerant(pod, tolerated, ready=False),), silence), now)
    assert deletions(result) == ([("p", None)] if evicted else [])


def test_terminating_pods_of_a_lost_node_wait_for_its_word(pod: Any, now: Any) -> None:
    gone = tolerant(pod, 5, ready=False, meta={"deletionTimestamp": "2026-01-01T11:00:00Z"})
    assert deletions(reconcile(view(lost(now, 9), (gone,), 20.0), now)) == []


@pytest.mark.parametrize(("silence", "gone"), [(14.9, False), (15.0, True)])
def test_a_pod_that_is_fenced_by_lease_goes_at_once_however_many_nodes_are_lost(
    pod: Any, now: Any, silence: float, gone: bool
) -> None:
    fenced = tolerant(pod, 5, owner=StatefulSet, meta={"annotations": {"steersman.io/fencing": "lease"}})
    seen = replace(view(lost(now, 5), (fenced,), silence), turn=math.inf)
    result = reconcile(seen, now)
    assert deletions(result) == ([("p", 0)] if gone else [])
    assert gone or result.requeue_after == pytest.approx(0.1)


@pytest.mark.parametrize("why", ["StatefulSet", "volume", "nobody"])
def test_what_must_not_run_twice_or_has_no_replacement_stays_until_a_person_says_so(
    pod: Any, now: Any, why: str
) -> None:
    owner = {"StatefulSet": StatefulSet, "volume": ReplicaSet, "nobody": None}[why]
    one = tolerant(pod, 5, owner=owner)
    exclusive = frozenset({one.uid} if why == "volume" else ())
    silent = replace(view(lost(now, 60), (one,), 70.0), exclusive=exclusive)
    result = reconcile(silent, now)
    assert deletions(result) == []
    (event,) = [intent.done for intent in result.intents if isinstance(intent, Patch) and intent.done]
    assert "is not replaced until the node returns" in event.message
    by_hand = {"key": "node.kubernetes.io/out-of-service", "value": "nodeshutdown", "effect": "NoExecute"}
    assert silent.node is not None
    node = msgspec.structs.replace(
        silent.node,
        spec=msgspec.structs.replace(
            silent.node.spec, taints=(*silent.node.spec.taints, Taint(**by_hand, time_added="2026-01-01T11:59:00Z"))
        ),
    )
    assert deletions(reconcile(replace(silent, node=node), now)) == [("p", 0)]


def test_while_many_nodes_are_lost_nobody_is_made_to_leave_and_that_is_reported(pod: Any, now: Any) -> None:
    seen = replace(view(lost(now, 60), (tolerant(pod, 5),), 70.0), turn=math.inf, deaf=True)
    result = reconcile(seen, now)
    assert taints(result) == {(UNREACHABLE, "NoSchedule")}
    assert deletions(result) == []
    assert [i.reason for i in result.intents if isinstance(i, RecordEvent)] == ["NodeEvictionPaused"]
    patches = [i.patch for i in result.intents if isinstance(i, Patch) and i.kind_name == "Pod"]
    assert not any("conditions" in patch["status"] for patch in patches), "their readiness is not judged"


def test_pods_leave_a_node_that_says_not_ready_with_their_own_grace(pod: Any, now: Any) -> None:
    taint = {"key": NOT_READY, "effect": "NoExecute", "timeAdded": "2026-01-01T11:59:00Z"}
    result = reconcile(view(node("False", [taint, taint | {"effect": "NoSchedule"}]), (pod("p", node="n1"),)), now)
    assert [(i.name, i.grace) for i in result.intents if isinstance(i, Delete)] == [("p", None)]


@pytest.mark.parametrize(("missing", "gone"), [(14.0, False), (15.0, True)])
def test_pods_of_a_node_that_does_not_exist_go_when_it_must_have_stopped_them(
    pod: Any, now: Any, missing: float, gone: bool
) -> None:
    result = reconcile(view(None, (tolerant(pod, 5),), missing=missing), now)
    assert [i.grace for i in result.intents if isinstance(i, Delete)] == ([0] if gone else [])
    assert gone or result.requeue_after == pytest.approx(1.0)


def test_a_node_that_never_reported_says_so_in_every_condition(now: Any) -> None:
    _, unknown = reconcile(view(node(None), silence=10.0), now).intents
    conditions = unknown.patch["status"]["conditions"]
    assert [c["type"] for c in conditions] == ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"]
    assert {(c["status"], c["reason"]) for c in conditions} == {("Unknown", "NodeStatusNeverUpdated")}


async def test_a_node_written_by_hand_has_its_grace_from_its_creation() -> None:
    clock = ManualClock(dt.datetime(2026, 1, 1, 12, 0, tzinfo=dt.UTC))
    nodes, pods = MagicMock(), Mock()
    context = Mock(clock=clock, cache=lambda view, **_: nodes if view is Node else pods)
    controller = NodeLifecycle(context, Options(Mock(last=lambda _: None, deaf=False), lambda: LEASE))
    clock.advance(200.0)
    nodes.get.return_value = Node.from_dict(
        {"metadata": {"name": "n1", "creationTimestamp": rfc3339(clock.now() - dt.timedelta(seconds=3))}}
    )
    pods.by_index.return_value = ()
    seen = await controller.observe("n1", None)
    assert seen is not None
    assert seen.silence == pytest.approx(3.0)


def test_time_added_is_rounded_up_so_that_no_eviction_is_early() -> None:
    now = dt.datetime(2026, 1, 1, 12, 0, 0, 700_000, tzinfo=dt.UTC)
    patch = reconcile(view(node(), silence=10.0), now).intents[0]
    assert patch.patch["spec"]["taints"][0]["timeAdded"] == "2026-01-01T12:00:01Z"


def test_the_shortest_toleration_counts(now: Any) -> None:
    taint = Taint(key="a", effect="NoExecute", time_added="2026-01-01T12:00:00Z")
    tolerations = [
        Toleration(key="a", operator="Exists", toleration_seconds=30),
        Toleration(operator="Exists", toleration_seconds=10),
        Toleration(operator="Exists"),
    ]
    assert eviction_time(tolerations, [taint], now) == now + dt.timedelta(seconds=10)
    assert eviction_time([Toleration(operator="Exists")], [taint], now) is None
    assert eviction_time([], [taint], now) == now


@pytest.mark.parametrize(("count", "silent"), [(3, True), (5_000, False)])
async def test_a_new_leader_waits_the_longer_the_more_nodes_must_find_it(count: int, silent: bool) -> None:
    clock, cache = ManualClock(), MagicMock(__len__=lambda _: count)
    cache.get.return_value = Node.from_dict({"metadata": {"name": "n1", "creationTimestamp": rfc3339(clock.now())}})
    context = Mock(clock=clock, cache=lambda _view, **_: cache)
    controller = NodeLifecycle(context, Options(Mock(last=lambda _: None, deaf=False), lambda: LEASE))
    clock.advance(30.0)
    assert (await controller.observe("n1", None)).silent == silent


@pytest.mark.parametrize(
    ("announced", "evicted"),
    [
        ("2026-01-01T11:59:40Z", False),
        ("2026-01-01T11:55:01Z", False),
        ("2026-01-01T11:55:00Z", True),  # the installer was killed, or the host is really lost
        ("2027-01-01T12:00:00Z", True),
        ("2026-01-01T11:59:40", True),
        ("soon", True),
    ],
)
def test_an_announced_restart_of_the_agent_delays_evictions(pod, now, announced, evicted):
    document = node().to_dict()
    document["metadata"]["annotations"] = {"steersman.io/agent-restarted-at": announced}
    result = reconcile(view(Node.from_dict(document), (tolerant(pod, 0),), silence=20.0), now)
    assert bool(deletions(result)) == evicted
    assert (UNREACHABLE, "NoSchedule") in taints(result)
    assert any(isinstance(i, RecordEvent) and i.reason == "NodeEvictionPaused" for i in result.intents) != evicted
    assert evicted or result.requeue_after <= 5.0


def test_a_new_leaders_rate_limit_does_not_restart_the_tolerations(pod, now):
    seen = replace(view(lost(now, 200), (tolerant(pod, 300),), 11.0), turn=9.0)
    assert taints(reconcile(seen, now)) is None


def test_a_fenced_pod_that_finished_while_terminating_is_removed(pod, now):
    meta = {"annotations": {"steersman.io/fencing": "lease"}, "deletionTimestamp": "2026-01-01T11:00:00Z"}
    fenced = tolerant(pod, 5, owner=StatefulSet, meta=meta, phase="Failed")
    assert deletions(reconcile(view(lost(now, 5), (fenced,), 15.0), now)) == [("p", 0)]


def test_a_finished_pod_stays_on_a_node_that_says_not_ready(pod, now):
    assert deletions(reconcile(view(node("False"), (pod("p", node="n1", phase="Succeeded"),)), now)) == []
