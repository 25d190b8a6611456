"""What a DaemonSet does next, given the nodes and its pods."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman._reconciliation.intents import Create, Delete, UpdateStatus
from steersman.types import Node
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.workloads.daemonset import FAILED_POD_KEPT_S, View, reconcile
from steersman_control.controllers.workloads.daemonset_nodes import Eligibility, node_of, placement
from steersman_control.controllers.workloads.revisions import revision_name
from steersman_control.views.kinds import ControllerRevision, Pod


def node(name: str, *taints: tuple[str, str], **labels: str) -> Node:
    found = [{"key": key, "effect": effect} for key, effect in taints]
    return Node.from_dict({"metadata": {"name": name, "labels": labels}, "spec": {"taints": found}})


NODES = tuple(node(f"n{number}") for number in range(1, 5))


def digest_of(ds: Any) -> str:
    return revision_name(ds).rpartition("-")[2]


@pytest.fixture
def daemon(pod: Any) -> Any:
    """A DaemonSet's pod on a node, with the template of `of` (default: the present one)."""

    def build(ds: Any, on: str, *, of: Any = None, name: str = "", **more: Any) -> Any:
        labels = {"app": "log", CONTROLLER_REVISION_HASH: digest_of(of or ds)}
        return pod(name or f"log-{on}", owner=ds, node=on, labels=labels, **more)

    return build


def placed(result: Any) -> list[str]:
    """The nodes that get a pod."""
    pods = (one.document for one in result.intents if isinstance(one, Create) and one.kind_name == "Pod")
    return [node_of(Pod.from_dict(document)) for document in pods]


def deleted(result: Any) -> list[str]:
    return [one.name for one in result.intents if isinstance(one, Delete) and one.kind_name == "Pod"]


def status_of(result: Any) -> dict[str, Any]:
    (update,) = (one for one in result.intents if isinstance(one, UpdateStatus))
    return {key: value for key, value in update.status.items() if value is not None}


def test_each_node_gets_a_pod_that_only_it_can_have(daemon_set: Any, now: Any) -> None:
    ds = daemon_set(
        pod={"tolerations": [{"key": "mine"}]}, meta={"annotations": {"deprecated.daemonset.template.generation": "3"}}
    )
    result = reconcile(View(ds, NODES), now)
    assert placed(result) == ["n1", "n2", "n3", "n4"]
    first = next(one.document for one in result.intents if isinstance(one, Create) and one.kind_name == "Pod")
    assert first["metadata"]["labels"] == {
        "app": "log",
        CONTROLLER_REVISION_HASH: digest_of(ds),
        "pod-template-generation": "3",
    }
    assert [one["key"].rpartition("/")[2] for one in first["spec"]["tolerations"]] == [
        "mine",
        "not-ready",
        "unreachable",
        "disk-pressure",
        "memory-pressure",
        "pid-pressure",
        "unschedulable",
    ]
    assert status_of(result) == {
        "observedGeneration": 1,
        "desiredNumberScheduled": 4,
        "currentNumberScheduled": 0,
        "numberMisscheduled": 0,
        "numberReady": 0,
        "numberUnavailable": 4,
    }


@pytest.mark.parametrize(
    ("spec", "one", "place"),
    [
        ({}, node("n"), Eligibility.ELIGIBLE),
        ({"nodeSelector": {"disk": "ssd"}}, node("n"), Eligibility.EXCLUDED),
        ({"nodeSelector": {"disk": "ssd"}}, node("n", disk="ssd"), Eligibility.ELIGIBLE),
        ({"nodeName": "other"}, node("n"), Eligibility.EXCLUDED),
        ({}, node("n", ("gpu", "NoSchedule")), Eligibility.KEEP_EXISTING),
        ({}, node("n", ("gpu", "NoExecute")), Eligibility.EXCLUDED),
        ({}, node("n", ("gpu", "PreferNoSchedule")), Eligibility.ELIGIBLE),
        ({"tolerations": [{"operator": "Exists"}]}, node("n", ("gpu", "NoExecute")), Eligibility.ELIGIBLE),
        ({}, node("n", ("node.kubernetes.io/unschedulable", "NoSchedule")), Eligibility.ELIGIBLE),
        ({}, node("n", ("node.kubernetes.io/network-unavailable", "NoSchedule")), Eligibility.KEEP_EXISTING),
        (
            {"hostNetwork": True},
            node("n", ("node.kubernetes.io/network-unavailable", "NoSchedule")),
            Eligibility.ELIGIBLE,
        ),
    ],
)
def test_what_a_node_is_to_a_daemon_set(daemon_set: Any, spec: Any, one: Node, place: Eligibility) -> None:
    assert placement(daemon_set(pod=spec)).decide(one).eligibility is place


@pytest.mark.parametrize(
    ("operator", "values", "wanted"),
    [("In", ["a", "b"], True), ("NotIn", ["a"], False), ("Exists", [], True), ("DoesNotExist", [], False)],
)
def test_required_node_affinity_says_where_too(daemon_set: Any, operator: str, values: Any, wanted: bool) -> None:
    term = {"matchExpressions": [{"key": "zone", "operator": operator, "values": values}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    there = placement(daemon_set(pod={"affinity": {"nodeAffinity": required}}))
    assert (there.decide(node("n", zone="a")).eligibility is Eligibility.ELIGIBLE) == wanted


def test_a_pod_leaves_a_node_that_is_not_for_it_any_more(daemon_set: Any, daemon: Any, now: Any) -> None:
    ds = daemon_set(pod={"nodeSelector": {"disk": "ssd"}})
    pods = (daemon(ds, "a"), daemon(ds, "b"), daemon(ds, "c"))
    nodes = (node("a", disk="ssd"), node("b"), node("c", ("gpu", "NoSchedule"), disk="ssd"))
    result = reconcile(View(ds, nodes, pods), now)
    assert deleted(result) == ["log-b"]
    assert status_of(result)["numberMisscheduled"] == 2


def test_of_two_pods_on_a_node_the_first_stays(daemon_set: Any, daemon: Any, now: Any) -> None:
    ds = daemon_set()
    pods = (daemon(ds, "n1", name="second"), daemon(ds, "n1", name="first", since="2026-01-01T10:00:00Z"))
    assert deleted(reconcile(View(ds, NODES[:1], pods), now)) == ["second"]


def test_a_pod_that_failed_at_once_is_replaced_after_a_pause(daemon_set: Any, daemon: Any, now: Any) -> None:
    ds = daemon_set()
    young = daemon(ds, "n1", phase="Failed", ready=False, since="2026-01-01T11:59:56Z")
    result = reconcile(View(ds, NODES[:1], (young,)), now)
    assert (deleted(result), placed(result), result.requeue_after) == ([], [], FAILED_POD_KEPT_S - 4)
    old = daemon(ds, "n1", phase="Failed", ready=False)
    assert deleted(reconcile(View(ds, NODES[:1], (old,)), now)) == ["log-n1"]


def test_a_rolling_update_keeps_to_max_unavailable(daemon_set: Any, daemon: Any, now: Any) -> None:
    old, new = daemon_set(), daemon_set(image="log:2", updateStrategy={"rollingUpdate": {"maxUnavailable": 2}})
    pods = [daemon(new, one.name, of=old) for one in NODES]
    assert deleted(reconcile(View(new, NODES, tuple(pods)), now)) == ["log-n1", "log-n2"]
    pods[0] = daemon(new, "n1", ready=False)
    assert deleted(reconcile(View(new, NODES, tuple(pods)), now)) == ["log-n2"]
    pods[3] = daemon(new, "n4", of=old, ready=False)
    assert deleted(reconcile(View(new, NODES, tuple(pods)), now)) == ["log-n4"], "it serves nobody"


def test_with_a_surge_the_new_pod_comes_before_the_old_one_goes(daemon_set: Any, daemon: Any, now: Any) -> None:
    surge = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    old, new = daemon_set(), daemon_set(image="log:2", updateStrategy=surge)
    pods = [daemon(new, one.name, of=old) for one in NODES]
    result = reconcile(View(new, NODES, tuple(pods)), now)
    assert (placed(result), deleted(result)) == (["n1"], [])
    beside = [*pods, daemon(new, "n1", name="new", ready=False)]
    result = reconcile(View(new, NODES, tuple(beside)), now)
    assert (placed(result), deleted(result)) == ([], [])
    beside[-1] = daemon(new, "n1", name="new")
    result = reconcile(View(new, NODES, tuple(beside)), now)
    assert (placed(result), deleted(result)) == (["n2"], ["log-n1"])


def test_a_node_that_would_get_no_new_pod_keeps_its_old_one(daemon_set: Any, daemon: Any, now: Any) -> None:
    old, new = daemon_set(), daemon_set(image="log:2")
    tainted = (node("n1", ("gpu", "NoSchedule")),)
    assert deleted(reconcile(View(new, tainted, (daemon(new, "n1", of=old),)), now)) == []


def test_pods_that_wait_for_a_node_that_is_gone_go(daemon_set: Any, daemon: Any, now: Any) -> None:
    ds = daemon_set()
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["gone"]}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    waiting = daemon(ds, "", name="waits", phase="Pending", ready=False, affinity={"nodeAffinity": required})
    assert deleted(reconcile(View(ds, (), (waiting, daemon(ds, "gone"))), now)) == ["waits"]


def test_revisions_in_use_count_towards_the_history_limit(daemon_set: Any, daemon: Any, now: Any) -> None:
    revisions: list[ControllerRevision] = []
    for number in (1, 2, 3):
        ds = daemon_set(image=f"log:{number}", revisionHistoryLimit=1, updateStrategy={"type": "OnDelete"})
        create = reconcile(View(ds, (), revisions=tuple(revisions)), now).intents[0]
        assert isinstance(create, Create)
        revisions.append(ControllerRevision.decode(msgspec.json.encode(create.document)))
    result = reconcile(View(ds, NODES[:1], (daemon(ds, "n1", of=daemon_set()),), tuple(revisions)), now)
    assert [intent.name for intent in result.intents if isinstance(intent, Delete)] == [revisions[1].name]


def test_finished_pod_that_a_finalizer_keeps_is_replaced(daemon_set: Any, daemon: Any, now: Any) -> None:
    ds = daemon_set()
    kept = daemon(ds, "n1", phase="Failed", meta={"deletionTimestamp": "2026-01-01T11:30:00Z"})
    assert placed(reconcile(View(ds, NODES[:1], (kept,)), now)) == ["n1"]


def test_daemon_pod_tolerates_an_unready_node_without_the_templates_time_limit(daemon_set: Any, now: Any) -> None:
    unlimited = {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute"}
    result = reconcile(View(daemon_set(pod={"tolerations": [unlimited | {"tolerationSeconds": 5}]}), NODES[:1]), now)
    (pod,) = (intent.document for intent in result.intents if isinstance(intent, Create) and intent.kind_name == "Pod")
    assert [entry for entry in pod["spec"]["tolerations"] if entry["key"] == unlimited["key"]] == [unlimited]
