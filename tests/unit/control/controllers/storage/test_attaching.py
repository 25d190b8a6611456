"""Where volumes of drivers are attached, and when they are detached."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman._reconciliation.intents import Create, Delete, Patch, RecordEvent
from steersman.clock import rfc3339
from steersman.types import Node
from steersman.types.storage import CSIDriver, PersistentVolume, VolumeAttachment
from steersman_common.volumes.csi import DETACHING, attachment_name, name_on_node
from steersman_control.controllers.storage.attaching import ATTACH_TIMEOUT_S, FORCE_S, View, reconcile


def volume(mode: str = "ReadWriteOnce") -> PersistentVolume:
    source = {"driver": "disks", "volumeHandle": "7"}
    return PersistentVolume.from_dict({"metadata": {"name": "v"}, "spec": {"accessModes": [mode], "csi": source}})


def attachment(node: str, **more: Any) -> VolumeAttachment:
    metadata = {"name": attachment_name("disks", "7", node), "uid": node, **more.pop("meta", {})}
    spec = {"attacher": "disks", "nodeName": node, "source": {"persistentVolumeName": "v"}}
    return VolumeAttachment.from_dict({"metadata": metadata, "spec": spec, **more})


def detaching(node: str) -> VolumeAttachment:
    return attachment(node, meta={"annotations": {DETACHING: "true"}, "resourceVersion": "7"})


def machine(*, ready: str = "True", mounted: bool = True, taints: Any = ()) -> Node:
    status = {
        "volumesInUse": [name_on_node("disks", "7")] if mounted else [],
        "conditions": [{"type": "Ready", "status": ready}],
    }
    return Node.from_dict({"metadata": {"name": "a"}, "spec": {"taints": list(taints)}, "status": status})


def made(view: View, now: dt.datetime) -> list[str]:
    return [one.document["spec"]["nodeName"] for one in reconcile(view, now).intents if isinstance(one, Create)]


def test_a_volume_is_attached_where_a_pod_needs_it_unless_its_driver_attaches_nothing(now: Any, pod: Any) -> None:
    pods = {"a": (pod("web", node="a"),)}
    (one,) = reconcile(View(volume(), pods=pods), now).intents
    assert isinstance(one, Create)
    assert one.document["metadata"]["name"] == attachment_name("disks", "7", "a")
    assert one.document["spec"] == {"attacher": "disks", "nodeName": "a", "source": {"persistentVolumeName": "v"}}
    detached = CSIDriver.from_dict({"metadata": {"name": "disks"}, "spec": {"attachRequired": False}})
    assert reconcile(View(volume(), detached, pods), now).intents == ()


def test_a_volume_of_one_node_waits_until_the_last_one_has_let_it_go(now: Any, pod: Any) -> None:
    pods = {"a": (pod("old", node="a"),), "b": (pod("new", node="b"),)}
    there = {"a": attachment("a")}
    (intent,) = reconcile(View(volume(), pods=pods, attachments=there), now).intents
    assert isinstance(intent, RecordEvent)
    assert intent.about.name == "new"
    assert intent.message == 'Multi-Attach error for volume "v" Volume is already used by pod(s) old'
    assert made(View(volume("ReadWriteMany"), pods=pods, attachments=there), now) == ["b"]
    assert made(View(volume(), pods=pods), now) == ["a"], "two at once"


def test_an_attachment_is_annotated_before_it_is_deleted(now: dt.datetime) -> None:
    view = View(volume(), attachments={"a": attachment("a")}, nodes={"a": machine(mounted=False)})
    annotation = {"metadata": {"annotations": {DETACHING: "true"}}}
    assert reconcile(view, now).intents == (Patch.of(attachment("a"), annotation),)


def test_only_the_annotated_version_of_an_attachment_is_deleted(now: dt.datetime) -> None:
    view = View(volume(), attachments={"a": detaching("a")}, nodes={"a": machine(mounted=False)})
    assert reconcile(view, now).intents == (Delete.of(detaching("a"), revision=7),)


def test_a_new_pod_cancels_a_detach(now: dt.datetime, pod: Any) -> None:
    view = View(volume(), pods={"a": (pod("web", node="a"),)}, attachments={"a": detaching("a")})
    annotation = {"metadata": {"annotations": {DETACHING: None}}}
    assert reconcile(view, now).intents == (Patch.of(detaching("a"), annotation),)


OUT = [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]


@pytest.mark.parametrize(
    ("node", "idle_s", "goes"),
    [
        (machine(mounted=False), 0, True),
        (machine(), 10 * FORCE_S, False),  # it will unmount it, however long that takes
        (machine(ready="Unknown"), 0, False),
        (machine(ready="Unknown"), FORCE_S, True),
        (machine(ready="Unknown", taints=OUT), 0, True),
        (None, 0, False),
        (None, FORCE_S, True),
    ],
)
def test_a_volume_is_detached_when_its_node_has_unmounted_it_or_cannot_any_more(
    now: dt.datetime, node: Node | None, idle_s: float, goes: bool
) -> None:
    since = {"a": now - dt.timedelta(seconds=idle_s)}
    nodes = {"a": node} if node is not None else {}
    found = reconcile(View(volume(), attachments={"a": detaching("a")}, nodes=nodes, idle=since), now)
    assert [type(one) for one in found.intents] == ([Delete] if goes else [])


@pytest.mark.parametrize(
    ("finalizers", "is_attached", "goes"),
    [([], False, True), (["attacher"], False, False), (["attacher"], True, False), ([], True, False)],
)
@pytest.mark.parametrize("mounted", [False, True])
def test_a_driver_that_stops_attaching_keeps_the_attachments_of_pods_unless_no_attacher_has_begun(
    now: Any, pod: Any, finalizers: list[str], is_attached: bool, mounted: bool, goes: bool
) -> None:
    driver = CSIDriver.from_dict({"metadata": {"name": "disks"}, "spec": {"attachRequired": False}})
    metadata = {"annotations": {DETACHING: "true"}, "resourceVersion": "7", "finalizers": finalizers}
    left = attachment("a", meta=metadata, status={"attached": is_attached, "attachError": {"message": "no room"}})
    pods, nodes = {"a": (pod("web", node="a"),)}, {"a": machine(mounted=mounted)}
    view = View(volume(), driver, pods, {"a": left}, nodes, status_changed=frozenset("a"))
    kept = Patch.of(left, {"metadata": {"annotations": {DETACHING: None}}})
    assert reconcile(view, now).intents == (Delete.of(left, revision=7) if goes else kept,)


@pytest.mark.parametrize(("age_s", "reasons"), [(ATTACH_TIMEOUT_S - 1, []), (ATTACH_TIMEOUT_S, ["FailedAttachVolume"])])
def test_pods_get_an_event_if_no_attacher_answers(now: Any, pod: Any, age_s: float, reasons: list[str]) -> None:
    waiting = attachment("a", meta={"creationTimestamp": rfc3339(now - dt.timedelta(seconds=age_s))})
    result = reconcile(View(volume(), pods={"a": (pod("web", node="a"),)}, attachments={"a": waiting}), now)
    assert [intent.reason for intent in result.intents if isinstance(intent, RecordEvent)] == reasons
    assert result.requeue_after


def test_pods_get_events_about_attaching_their_volume(now: Any, pod: Any) -> None:
    pods = {"a": (pod("web", node="a"),)}
    for status, reason, text in (
        ({"attached": True}, "SuccessfulAttachVolume", "AttachVolume.Attach succeeded"),
        ({"attachError": {"message": "no room"}}, "FailedAttachVolume", "no room"),
    ):
        view = View(
            volume(), pods=pods, attachments={"a": attachment("a", status=status)}, status_changed=frozenset("a")
        )
        (intent,) = reconcile(view, now).intents
        assert isinstance(intent, RecordEvent)
        assert intent.reason == reason
        assert text in intent.message
