"""A claim whose failover copy is behind, or whose node is dead, in `steer why`."""

from __future__ import annotations

import pytest

from steersman.document import Document
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import HELD, LACKS_FILES
from steersman_common.wellknown import HOSTNAME
from steersman_control.transport.questions import ListVolumes
from tests.unit.control.insight.why.world import Scene, node, pod, texts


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


def put_volume(world: Scene, more: dict[str, str]) -> None:
    """Add a volume on node-2, whose failover copy is on node-1."""
    annotations = {
        local.PROVISIONED_BY: local.PROVISIONER,
        local.SELECTED_NODE: "node-2",
        failover.NODE: "node-1",
        failover.EPOCH: "present",
    }
    host = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["node-2"]}]}
    spec = {
        "local": {"path": "/v/v"},
        "capacity": {"storage": "1Gi"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [host]}},
    }
    metadata = {"name": "v", "annotations": annotations | more}
    world.put({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})


@pytest.mark.parametrize(("epoch", "is_named"), [("present", True), ("earlier", False)])
def test_a_dead_nodes_claim_has_the_time_of_its_failover_copy(epoch: str, is_named: bool) -> None:
    world = Scene()
    world.put(node("node-1"))
    world.put(node("node-2", ready=False))
    put_volume(world, {})
    world.put(claim("") | {"status": {"phase": "Bound"}})
    copy = {"volume": "v", "path": "/v/v", "epoch": epoch, "number": 7, "time": "2026-01-01T11:59:40Z"}
    world.agents.replies[ListVolumes] = {"volumes": [], "failoverCopies": [copy]}
    answer = world.why("PersistentVolumeClaim", "data")
    assert answer.code == "volume-node-not-ready"
    assert ("failover copy on node node-1 has the writes until 2026-01-01T11:59:40Z" in texts(answer)) == is_named


def test_an_interrupted_move_is_to_be_repeated() -> None:
    world = Scene()
    world.put(claim("") | {"status": {"phase": "Lost"}})
    assert world.why("PersistentVolumeClaim", "data").code == "volume-deleted"
    world.put(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": local.journal_name("v")}, "spec": {}}
    )
    answer = world.why("PersistentVolumeClaim", "data")
    assert answer.code == "volume-moving"
    assert b"restore" not in answer.encode()


def test_a_claim_of_the_missing_class_leads_to_the_nodes() -> None:
    world = Scene()
    world.put(claim("") | {"spec": {"storageClassName": failover.CLASS}, "status": {"phase": "Pending"}})
    assert b"steer doctor" in world.why("PersistentVolumeClaim", "data").encode()


@pytest.mark.parametrize("reason", ["", local.DISK_UNAVAILABLE])
def test_missing_data_leads_to_the_failover_copy_and_not_to_an_older_orphan(reason: str) -> None:
    world = Scene()
    world.put(node("node-1"))
    world.put(node("node-2"))
    put_volume(world, {local.PROBLEM: local.DATA_MISSING, local.PROBLEM_REASON: reason})
    missing = {"type": local.DATA_MISSING, "status": "True", "message": "The volume's data is missing"}
    world.put(claim("") | {"status": {"phase": "Bound", "conditions": [missing]}})
    copy = {"volume": "v", "path": "/v/v", "epoch": "present", "number": 7, "time": "2026-01-01T11:59:40Z"}
    orphan = {"path": "/v/old", "claim": "default/data", "dataId": "v", "uid": "earlier"}
    world.agents.replies[ListVolumes] = {"volumes": [orphan], "failoverCopies": [copy]}
    answer = world.why("PersistentVolumeClaim", "data")
    assert "node node-1 has its failover copy" in answer.cause
    assert b"steer node recover node-2" in answer.encode()
    assert (b"which loses nothing" in answer.encode()) == bool(reason)


@pytest.mark.parametrize("kind", ["PersistentVolumeClaim", "Pod"])
def test_a_stalled_volume_is_wrong_and_its_node_must_be_switched_off(kind: str) -> None:
    world, document = Scene(), claim("")
    document["metadata"]["annotations"] = {local.SELECTED_NODE: "node-2"}
    document["status"]["conditions"].append({"type": failover.STALLED, "status": "True", "message": "Writes hang"})
    world.put(document)
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    world.put(pod("data", volumes=volumes, ready=True))
    answer = world.why(kind, "data")
    assert (answer.state, answer.code) == ("wrong", "volume-stalled")
    assert "switch the machine off" in answer.fix
    assert "steer node recover node-2" in str(answer)


def test_the_fix_of_a_held_claim_names_its_release_but_does_not_offer_to_run_it() -> None:
    world, document = Scene(), claim("")
    document["metadata"]["annotations"] = {HELD: LACKS_FILES}
    world.put(document)
    answer = world.why("PersistentVolumeClaim", "data")
    assert "lacks files" in answer.cause
    assert f"steer annotate pvc data {HELD}-" in answer.fix
    assert not answer.command


def test_releasing_another_hold_is_not_the_fix() -> None:
    world, document = Scene(), claim("")
    document["metadata"]["annotations"] = {HELD: "the nodes are being searched for newer copies"}
    world.put(document)
    answer = world.why("PersistentVolumeClaim", "data")
    assert answer.code == "claim-held"
    assert HELD not in answer.fix + answer.command
