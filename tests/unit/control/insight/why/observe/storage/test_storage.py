"""Full volumes, storage limits, and volumes that are gone or on a drained node."""

from __future__ import annotations

from pathlib import PurePath
from typing import Any

import pytest

from steersman.types import KubeObject
from steersman_common.volumes import holds, local
from steersman_common.volumes.local import SELECTED_NODE
from steersman_control.views import kinds as views
from tests.unit.control.insight.why.storage import CLAIM, add_volume, with_claim, with_missing_data
from tests.unit.control.insight.why.world import Scene, above_evidence, crashed, node, pod, texts, waiting

MOUNTED: dict[str, Any] = {
    "volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "notes"}}],
    "container": {"volumeMounts": [{"name": "d", "mountPath": "/data"}]},
}
RESTORE = "steer backup restore --claim default/notes"


def test_a_full_claim_is_named_for_itself_and_for_the_pod_that_crashes() -> None:
    world = with_claim(98)
    world.put(pod(state=crashed(1), **MOUNTED))
    for answer in (world.why(CLAIM, "notes"), world.why("Pod", "web")):
        assert answer.severity == ("critical" if answer.object.kind == "Pod" else "info")
        assert "PersistentVolumeClaim notes is 98% full" in answer.cause
        assert '"storage":"400Mi"' in answer.remedy
    world.put(pod(ready=True, **MOUNTED))
    assert "notes is 98% full" in world.why("Pod", "web").answer


@pytest.mark.parametrize(("available_gib", "is_reported"), [(50, False), (2, True)])
def test_a_claim_without_a_limit_is_reported_only_for_its_disk(available_gib: int, is_reported: bool) -> None:
    world = with_claim()
    metadata = {"name": "notes", "annotations": {local.UNLIMITED: "true"}}
    spec = {"volumeName": "v", "resources": {"requests": {"storage": "10Gi"}}}
    world.put({"apiVersion": "v1", "kind": CLAIM, "metadata": metadata, "spec": spec, "status": {"phase": "Bound"}})
    sizes = {"usedBytes": 40 << 30, "availableBytes": available_gib << 30, "capacityBytes": 100 << 30}
    world.usage["notes"] = sizes | {"enforced": False}
    answer = world.why(CLAIM, "notes")
    assert ("% full" in answer.answer, "free space on that disk" in answer.remedy) == (is_reported, is_reported)


def paused_for(reason: str, message: str, **options: Any) -> Scene:
    condition = {"type": local.DISK_FULL, "status": "True", "reason": reason, "message": message}
    world = with_claim(10, enforced=False, conditions=[condition], **options)
    world.put(pod(state=waiting(holds.WAITING_REASONS[reason], message), **MOUNTED))
    return world


@pytest.mark.parametrize(("needed", "size"), [(201 << 20, "212Mi"), (800 << 20, "840Mi"), (20 << 30, "21Gi")])
def test_a_claim_that_exceeds_its_size_gets_a_size_that_covers_its_usage(needed: int, size: str) -> None:
    message = holds.outgrown_message("notes", "200Mi", needed, "node-1", PurePath("/volumes"), inodes=False)
    world = paused_for(holds.SIZE_EXCEEDED, message)
    for answer in (world.why(CLAIM, "notes"), world.why("Pod", "web")):
        assert (answer.state, answer.code) == ("wrong", "volume-size-exceeded")
        assert f'"storage":"{size}"' in answer.remedy
        assert answer.remedy.startswith("free space")
    assert "cannot be expanded" in paused_for(holds.SIZE_EXCEEDED, message, expandable=False).why("Pod", "web").remedy


def test_a_paused_image_asks_for_disk_space() -> None:
    world = paused_for(holds.IMAGE_PAUSED, holds.image_message("notes", "node-1", PurePath("/volumes")))
    for answer in (world.why(CLAIM, "notes"), world.why("Pod", "web")):
        assert (answer.state, answer.code) == ("wrong", "volume-image-paused")
        assert "/volumes on node-1 is nearly full" in answer.cause
        assert answer.remedy.startswith("free space")


def test_a_full_claim_is_not_blamed_for_other_failures() -> None:
    world = with_claim(98)
    for state in (crashed(137, "OOMKilled"), waiting("ContainerCreating")):
        world.put(pod(state=state, **MOUNTED))
        assert "full" not in world.why("Pod", "web").answer


def test_only_an_enforced_size_can_be_full_and_only_some_classes_can_expand() -> None:
    assert [with_claim(used).why(CLAIM, "notes").severity for used in (94, 100)] == ["", "critical"]
    assert with_claim(99, enforced=False).why(CLAIM, "notes").state == "fine"
    assert "cannot be expanded" in with_claim(95, expandable=False).why(CLAIM, "notes").remedy


@pytest.mark.parametrize("used", [10, 98])
def test_a_pending_resize_asks_for_a_new_pod(used: int) -> None:
    world = with_claim(used, conditions=[{"type": "FileSystemResizePending", "status": "True"}])
    world.put(pod(state=crashed(1), **MOUNTED))
    assert "recreate the pod" in world.why(CLAIM, "notes").remedy
    assert "FileSystemResizePending" in texts(world.why("Pod", "web"))


def test_a_failed_expansion_shows_the_drivers_error() -> None:
    world = with_claim(10, conditions=[{"type": "NodeResizeError", "status": "True", "message": "too large"}])
    assert "too large" in texts(world.why(CLAIM, "notes"))


def test_an_eviction_names_the_setting_to_change() -> None:
    world, message = Scene(), 'Usage of EmptyDir volume "v" exceeds the limit "1Mi".'
    volumes = [{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}]
    world.put(pod(status={"phase": "Failed", "reason": "Evicted", "message": message}, volumes=volumes))
    assert "volumes[v].emptyDir.sizeLimit=1Mi" in above_evidence(world.why("Pod", "web"))


@pytest.mark.parametrize(("policy", "remedy"), [("", RESTORE), ("Delete", RESTORE), ("Retain", "steer patch pv v")])
def test_why_says_what_became_of_a_deleted_claims_data(policy: str, remedy: str) -> None:
    world = with_claim(phase="Pending")
    if policy:
        add_volume(world, policy)
    assert remedy in world.why(CLAIM, "notes").remedy


@pytest.mark.parametrize("others", [0, 1, 2])
def test_after_a_drain_the_volume_can_be_moved(others: int) -> None:
    world = with_claim()
    add_volume(world)
    world.put(node(unschedulable=True))
    for number in range(others):
        world.put(node(f"other-{number}"))
    world.put(pod(on="", **MOUNTED))
    assert "steer volume move notes -n default" in world.why("Pod", "web").remedy
    assert "steer volume move --from node-1" in world.why("Node", "node-1").remedy


@pytest.mark.parametrize("forbidden", [set(), {"nodes", "persistentvolumes"}])
def test_a_bound_claim_is_unavailable_while_its_node_is_off(forbidden: set[str]) -> None:
    world = with_claim()
    add_volume(world)
    world.change(CLAIM, "notes", metadata={"annotations": {SELECTED_NODE: "node-1"}})
    world.put(node(ready=False))
    lost = {"conditions": [{"type": "Ready", "status": "False", "reason": views.NODE_NOT_READY}]}
    world.put(pod(status=lost, **MOUNTED))
    world.forbidden = forbidden
    answer = world.why(CLAIM, "notes")
    assert (answer.state, answer.cause) == ("wrong", "its volume is on node node-1, which is not Ready")
    assert answer.command == "steer node recover node-1"


@pytest.mark.parametrize("is_deleted", [False, True])
def test_everything_that_waits_for_a_dead_node_leads_to_its_recovery(is_deleted: bool) -> None:
    world = with_missing_data()
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, SELECTED_NODE: "node-2"}
    world.change("PersistentVolume", "v", metadata={"annotations": annotations}, status={"phase": "Bound"})
    lost = {"conditions": [{"type": "Ready", "status": "False", "reason": views.NODE_NOT_READY}]}
    world.put(pod(on="node-2", status=lost, **MOUNTED))
    if is_deleted:
        world.delete("Node", "node-2")
    for kind, name in (("Node", "node-2"), ("Pod", "web"), (CLAIM, "notes")):
        assert world.why(kind, name).command == "steer node recover node-2"


def test_the_recovery_of_a_deleted_node_is_advised_once() -> None:
    world = with_missing_data()
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, SELECTED_NODE: "node-2"}
    world.change("PersistentVolume", "v", metadata={"annotations": annotations}, status={"phase": "Bound"})
    world.delete("Node", "node-2")
    message = local.node_gone_message(KubeObject.from_dict({"metadata": {"name": "v", "annotations": annotations}}))
    missing = {"type": local.DATA_MISSING, "status": "True", "message": message}
    world.change(CLAIM, "notes", status={"conditions": [missing]})
    answer = world.why(CLAIM, "notes")
    assert answer.command == "steer node recover node-2"
    assert answer.cause.endswith("its volume is on node node-2, which is not in the cluster")
    assert not [detail for detail in answer.details if "steer node recover" in detail.text]


def test_a_silent_node_without_applications_needs_no_recovery() -> None:
    world = Scene()
    world.put(node(ready=False))
    assert "recover" not in world.why("Node", "node-1").remedy


def test_no_advice_deletes_a_node() -> None:
    world = Scene()
    world.put(node(ready=False))
    world.put(pod(status={"conditions": [{"type": "Ready", "status": "False", "reason": views.NODE_NOT_READY}]}))
    assert "steer node recover node-1" in world.why("Pod", "web").remedy
    world.delete("Node", "node-1")
    answer = world.why("Pod", "web")
    assert (answer.cause, "delete node" in answer.remedy) == ("its node node-1 was deleted", False)


@pytest.mark.parametrize("container", [{"ready": True}, {"state": crashed(1)}])
def test_a_pod_whose_volume_turned_read_only_is_not_blamed_or_called_healthy(container: dict[str, Any]) -> None:
    world = Scene()
    condition = {"type": "ReadOnly", "status": "True", "message": "The file system had errors"}
    status = {"phase": "Bound", "conditions": [condition]}
    world.put({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "status": status})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    world.put(
        pod("db", volumes=volumes, container={"volumeMounts": [{"name": "data", "mountPath": "/d"}]}, **container)
    )
    answer = world.why("Pod", "db")
    assert (answer.state, "data is not writable: the file system had errors" in answer.cause) == ("wrong", True)


@pytest.mark.parametrize(
    ("phase", "text"),
    [
        ("Released", "its claim default/data was deleted and its reclaim policy is Retain"),
        ("Bound", "is bound to claim default/data"),
        ("Failed", "could not be reclaimed"),
    ],
)
def test_a_volume_explains_its_phase(phase: str, text: str) -> None:
    world = Scene()
    spec = {"claimRef": {"namespace": "default", "name": "data"}, "persistentVolumeReclaimPolicy": "Retain"}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}}
    world.put(volume | {"spec": spec, "status": {"phase": phase}})
    assert text in world.why("PersistentVolume", "disk", "").answer


def test_a_claim_that_names_a_volume_that_does_not_match_gets_the_mismatch() -> None:
    world = with_claim(phase="Pending")
    spec = {"capacity": {"storage": "1Mi"}}
    world.put({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": spec})
    assert "which does not match: its capacity is 1Mi, less than 200Mi" in texts(world.why(CLAIM, "notes"))


def test_missing_data_leads_to_its_copy_on_another_node() -> None:
    answer = with_missing_data({"path": "/v/v", "uid": "later", "claim": "default/notes"}).why(CLAIM, "notes")
    assert "node node-1 has a copy" in answer.cause
    assert "steer volume adopt v --node=node-1 --claim notes-v-node-1 -n default" in answer.remedy


def test_missing_data_names_the_nodes_that_were_not_searched() -> None:
    assert "not searched for a copy: node-2, because it is not Ready" in texts(with_missing_data().why(CLAIM, "notes"))


def test_nodes_are_searched_only_for_a_user_who_may_read_their_pages() -> None:
    world = with_missing_data({"path": "/v/v", "uid": "later", "claim": "default/notes"})
    world.agents.forbidden.add("nodes/proxy")
    assert "you may not get nodes/proxy" in texts(world.why(CLAIM, "notes"))
    assert not world.agents.asked


def test_a_claim_that_does_not_exist_leads_to_its_orphaned_data() -> None:
    world = with_missing_data({"path": "/v/w", "uid": "other", "claim": "default/later"})
    assert "steer volume adopt w --node=node-1 -n default" in world.why(CLAIM, "later").remedy
