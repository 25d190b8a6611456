"""Which node keeps a failover copy, and when it may delete it."""

import datetime as dt

import pytest

from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman_common.volumes import failover, local
from steersman_control.controllers.storage.failovercopies import View, reconcile
from steersman_control.views.kinds import Pod

NOW = dt.datetime(2027, 1, 1, tzinfo=dt.UTC)
UNCHANGED = "unchanged"
TAINT = {"key": "gpu", "effect": "NoSchedule"}


def node(name, *, ready=True, btrfs=True, **spec):
    status = {
        "conditions": [{"type": "Ready", "status": "True" if ready else "Unknown"}],
        "allocatable": {"pods": "9", "cpu": "1"},
        "declaredFeatures": [failover.FEATURE] * btrfs,
    }
    return Node.from_dict({"metadata": {"name": name, "labels": {"name": name}}, "spec": spec, "status": status})


def chosen(nodes, annotations=None, pod_spec=None, loads=None, twin_on=None, **more):
    own = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: "a",
        local.LAYOUT: "image",
        failover.REPLICATED: "true",
    }
    volume = PersistentVolume.from_dict({"metadata": {"name": "pvc", "annotations": own | (annotations or {})}})
    pods = [Pod.from_dict({"metadata": {"name": "db"}, "spec": {"nodeName": "a", **pod_spec}})] if pod_spec else []
    twin = {"name": "pvc-b", "annotations": own | {local.SELECTED_NODE: "b2", failover.NODE: twin_on}}
    twins = [PersistentVolume.from_dict({"metadata": twin})] if twin_on else []
    intents = reconcile(View(volume, [node("a"), *nodes], pods, loads or {}, twins, **more), NOW).intents
    return intents[0].patch["metadata"]["annotations"][failover.NODE] if intents else UNCHANGED


@pytest.mark.parametrize("options", [{"ready": False}, {"btrfs": False}, {"unschedulable": True}, {"taints": [TAINT]}])
def test_an_unsuitable_node_gets_no_copy(options):
    assert chosen([node("b", **options), node("c")]) == "c"
    assert chosen([node("b", **options)]) == UNCHANGED


def test_the_copy_goes_where_the_pod_could_run_and_fewest_copies_are():
    assert chosen([node("b"), node("c")], pod_spec={"nodeSelector": {"name": "c"}}) == "c"
    assert chosen([node("b", taints=[TAINT])], pod_spec={"tolerations": [{"key": "gpu", "operator": "Exists"}]}) == "b"
    assert chosen([node("b"), node("c")], loads={"b": 1}) == "c"


def test_the_copy_avoids_that_of_a_volume_with_the_same_path():
    assert chosen([node("b"), node("b2"), node("c")], twin_on="b") == "c"
    assert chosen([node("b"), node("b2")], twin_on="b") == "b2"
    assert chosen([node("b"), node("c")], {failover.NODE: "b"}, twin_on="b") == UNCHANGED


def test_a_copy_leaves_only_a_node_that_was_deleted_or_has_no_room():
    on_c = {failover.NODE: "c"}
    assert chosen([node("b"), node("c", ready=False)], on_c) == UNCHANGED
    assert chosen([node("b")], on_c) == "b"
    assert chosen([], on_c) is None
    no_room = on_c | {failover.PROBLEM: failover.unconfirmed_message("c", f"c {failover.NO_ROOM}")}
    assert chosen([node("b"), node("c"), node("d")], no_room) == "d"
    assert chosen([node("c")], no_room) == UNCHANGED


@pytest.mark.parametrize(
    "state", [{local.PROBLEM: local.DATA_MISSING}, {local.MOVING_TO: "b"}, {failover.PROMOTE: "e"}]
)
def test_a_volume_that_cannot_be_read_now_gets_no_new_copy(state):
    assert chosen([node("b")], state) == UNCHANGED


@pytest.mark.parametrize(
    ("metadata", "phase", "policy", "is_ready", "expected"),
    [
        ({}, "Released", "Delete", True, True),
        ({}, "Released", "Delete", False, False),
        ({}, "Released", "Retain", True, False),
        ({}, "Bound", "Delete", True, False),
        ({"deletionTimestamp": None}, "Released", "Delete", True, False),
        ({"finalizers": []}, "Released", "Delete", True, False),
        ({"annotations": {local.PROBLEM: local.DATA_MISSING}}, "Released", "Delete", True, False),
    ],
)
def test_a_copy_is_deleted_only_if_the_deleted_volume_still_has_its_data(metadata, phase, policy, is_ready, expected):
    volume = {
        "metadata": {"deletionTimestamp": "now", "finalizers": [local.FINALIZER], **metadata},
        "spec": {"persistentVolumeReclaimPolicy": policy},
        "status": {"phase": phase},
    }
    assert failover.may_discard(volume, is_node_ready=is_ready) == expected


def test_the_copy_avoids_a_node_with_an_old_copy_also_after_a_lack_of_room():
    no_room = {failover.NODE: "b", failover.PROBLEM: failover.unconfirmed_message("b", f"b {failover.NO_ROOM}")}
    assert chosen([node("b"), node("b2"), node("c")], no_room, twin_on="z") == "c"
    assert chosen([node("b"), node("b2"), node("c")], no_room, trashed_on=["b2"]) == "c"
    assert chosen([node("b"), node("c")], trashed_on=["b"]) == "c"


def test_the_copy_prefers_a_node_without_a_replica_that_the_pod_must_avoid():
    metadata = {"name": "db-1", "uid": "db-1", "labels": {"app": "db"}}
    others = [Pod.from_dict({"metadata": metadata, "spec": {"nodeName": "b"}})]
    term = {"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "name"}
    apart = {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}
    assert chosen([node("b"), node("c")], pod_spec=apart, other_pods=others) == "c"
    assert chosen([node("b")], pod_spec=apart, other_pods=others) == "b"


@pytest.mark.parametrize("options", [{"unschedulable": True}, {"taints": [TAINT]}])
def test_a_copy_stays_on_a_node_that_is_cordoned_or_tainted_later(options):
    """https://github.com/longhorn/longhorn/issues/2475"""
    assert chosen([node("b", **options), node("c")], {failover.NODE: "b"}) == UNCHANGED


def test_a_lack_of_room_is_still_reported_while_the_next_node_tries():
    reason = f"big-b {failover.NO_ROOM}: its disk is full"
    annotations = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: "a",
        local.LAYOUT: "image",
        failover.REPLICATED: "true",
        failover.NODE: "big-b",
        failover.PROBLEM: failover.unconfirmed_message("big-b", reason),
    }
    nodes = [node("b"), node("big-b")]
    volume = PersistentVolume.from_dict({"metadata": {"name": "pvc", "annotations": annotations}})
    annotations |= reconcile(View(volume, nodes), NOW).intents[0].patch["metadata"]["annotations"]
    assert annotations[failover.PROBLEM] == failover.unconfirmed_message("b", reason)
    assert chosen(nodes, annotations) == UNCHANGED
