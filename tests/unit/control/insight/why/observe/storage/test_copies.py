"""Copies that no node can confirm, nodes that were not searched, and claims that wait for a backup."""

from __future__ import annotations

import pytest

from steersman_common.volumes import local
from steersman_common.volumes.data import HELD, RESTORING
from steersman_control.transport.questions import ListVolumes
from tests.unit.control.insight.why.storage import CLAIM, with_claim, with_missing_data
from tests.unit.control.insight.why.world import Scene, node, texts

NOT_MOUNTED = "the disk of /v is not mounted at /v: mount it"


def add_trash(world: Scene, on: str = "node-1", claim: str = "notes") -> None:
    uid = world.view().get("Namespace", "", "default")["metadata"]["uid"]
    world.put(f"""
        apiVersion: storage.steersman.io/v1
        kind: TrashedVolume
        metadata: {{name: old, finalizers: [{local.FINALIZER}]}}
        spec:
          node: {on}
          namespaceUID: {uid}
          volume:
            metadata: {{name: old, annotations: {{steersman.io/data-id: v, {local.PROVISIONED_BY}: {local.PROVISIONER}}}}}
            spec: {{claimRef: {{namespace: default, name: {claim}}}, local: {{path: /v/old}}, capacity: {{storage: 1Gi}}}}
    """)


def unmount(world: Scene) -> None:
    world.agents.replies[ListVolumes] = {"volumes": [], "unreadable": {"/v": NOT_MOUNTED}}


@pytest.mark.parametrize("is_copy_readable", [False, True])
def test_a_claim_whose_disk_is_not_mounted_leads_to_that_disk(is_copy_readable: bool) -> None:
    world = with_missing_data({"path": "/v/old"})
    add_trash(world)
    if not is_copy_readable:
        unmount(world)
    condition = {"type": "DataMissing", "status": "True", "reason": "DiskUnavailable", "message": NOT_MOUNTED}
    world.change(CLAIM, "notes", status={"conditions": [condition]})
    answer = world.why(CLAIM, "notes")
    assert NOT_MOUNTED in answer.cause
    assert answer.remedy.startswith("mount or repair that disk")


@pytest.mark.parametrize(
    ("on", "remedy"),
    [("node-1", "mount or repair the disk of node node-1"), ("node-2", "start node node-2"), ("node-3", "rejoin node")],
)
@pytest.mark.parametrize("claim", ["notes", "deleted"])
def test_an_unconfirmed_copy_leads_to_its_node_first(on: str, remedy: str, claim: str) -> None:
    world = with_missing_data()
    add_trash(world, on, claim)
    unmount(world)
    answer = world.why(CLAIM, claim)
    assert answer.remedy.startswith(remedy)
    assert answer.command == ""


def test_a_deleted_node_is_named_as_not_searched_for_missing_data() -> None:
    world = with_missing_data()
    world.delete("Node", "node-2")
    assert "not searched for a copy: node-2, because it is not in the cluster" in texts(world.why(CLAIM, "notes"))


@pytest.mark.parametrize("claim", ["notes", "deleted"])
def test_a_deleted_node_is_named_as_not_searched_for_a_working_or_deleted_claim(claim: str) -> None:
    world = with_claim()
    world.put(node())
    add_trash(world, "node-2", "other")
    assert "not searched for a copy: node-2, because it is not in the cluster" in texts(world.why(CLAIM, claim))


def test_a_claim_that_waits_for_a_backup_says_how_to_continue_or_give_up() -> None:
    world = with_claim(phase="Pending")
    world.change(CLAIM, "notes", metadata={"annotations": {RESTORING: "b1"}})
    answer = world.why(CLAIM, "notes")
    assert answer.remedy.startswith("unless that restore is still running, repeat it")
    assert "steer delete pvc notes -n default" in answer.remedy
    assert answer.command == ""


@pytest.mark.parametrize("scene", [with_claim, with_missing_data])
def test_a_held_claim_gives_the_reason_and_the_way_out(scene) -> None:
    world = scene()
    world.change(CLAIM, "notes", metadata={"annotations": {HELD: "node-2 has newer data"}})
    answer = world.why(CLAIM, "notes")
    assert answer.state == "wrong"
    assert "node-2 has newer data" in answer.answer
    assert f"steer annotate pvc notes {HELD}-" in answer.answer


def test_a_second_copy_is_named_while_the_claim_works() -> None:
    world = with_claim(
        conditions=[{"type": local.OTHER_COPY_FOUND, "status": "True", "message": "node-2 has newer data"}]
    )
    answer = world.why(CLAIM, "notes")
    assert answer.state != "wrong"
    assert "node-2 has newer data" in answer.answer
