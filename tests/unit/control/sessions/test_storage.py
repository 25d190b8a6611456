"""What nodes are sent about drivers' volumes, and what becomes of their reports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from steersman.cache import Cache
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import node_pb2
from steersman.v1.objects_pb2 import WatchEvent
from steersman_control.sessions.storage import node_metadata
from tests.unit.control.sessions.plane import Agent, Plane, drain, sessions

STORAGE = "storage.k8s.io/v1"


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    plane = Plane()
    await plane.start()
    plane.tasks.append(asyncio.ensure_future(plane.writer.drivers.run()))
    yield plane
    for task in plane.tasks:
        task.cancel()
    await asyncio.gather(*plane.tasks, return_exceptions=True)


async def create(plane: Plane, kind: str, name: str, **fields: Any) -> dict[str, Any]:
    body = {"apiVersion": STORAGE if kind[0] in "CV" else "v1", "kind": kind, "metadata": {"name": name}, **fields}
    stored = await plane.client.create(body)
    await plane.caught_up()
    return stored


async def test_a_node_gets_the_secrets_and_attachments_of_the_volumes_that_it_has(plane: Plane) -> None:
    await plane.create("Secret", "key", stringData={"k": "1"})
    requests = {"requests": {"storage": "1Gi"}}
    claim = await plane.create(
        "PersistentVolumeClaim",
        "data",
        spec={"accessModes": ["ReadWriteOnce"], "resources": requests, "volumeName": "v"},
    )
    reference = {"name": "key", "namespace": "default"}
    held = {"namespace": "default", "name": "data", "uid": claim["metadata"]["uid"]}
    source = {"driver": "disks", "volumeHandle": "7", "nodeStageSecretRef": reference}
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "claimRef": held, "csi": source}
    await create(plane, "PersistentVolume", "v", spec=spec)
    await create(plane, "CSIDriver", "disks", spec={})
    for node in ("node-1", "node-2"):
        there = {"attacher": "disks", "nodeName": node, "source": {"persistentVolumeName": "v"}}
        await create(plane, "VolumeAttachment", f"at-{node}", spec=there)
    feed = plane.feeds.open("node-1")
    assert drain(feed) == [
        ("ADDED", "Namespace", "default"),
        ("ADDED", "CSIDriver", "disks"),
        ("ADDED", "VolumeAttachment", "at-node-1"),
    ]
    await plane.pod("web", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    assert {kind for _, kind, _ in drain(feed)} == {"Secret", "PersistentVolume", "PersistentVolumeClaim", "Pod"}
    await plane.client.patch("secrets", "key", {"stringData": {"k": "2"}}, "default")
    await plane.caught_up()
    assert drain(feed) == [("MODIFIED", "Secret", "key")]


IN_USE = b'{"volumesInUse": ["kubernetes.io/csi/disks^7"]}'
UNUSED = b'{"volumesInUse": []}'


def delay_changes(cache: Cache[Any], monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Keep a cache behind the store until the returned function is called."""
    apply, delayed = cache._apply, list[Any]()
    monkeypatch.setattr(cache, "_apply", delayed.append)

    def resume() -> None:
        monkeypatch.setattr(cache, "_apply", apply)
        for response in delayed:
            apply(response)

    return resume


@pytest.mark.parametrize("is_stored", [False, True], ids=["new status", "status that a Hello has stored"])
async def test_the_acknowledgement_of_a_volume_in_use_does_not_overtake_its_detaching(
    plane: Plane, monkeypatch: pytest.MonkeyPatch, is_stored: bool
) -> None:
    """The cache of attachments lags, as on a follower."""
    spec = {"attacher": "disks", "nodeName": "node-1", "source": {"persistentVolumeName": "v"}}
    await create(plane, "VolumeAttachment", "attachment", spec=spec)
    agent = Agent(plane, sessions(plane), "node-1")
    while not (await agent.receive("changes")).synced:
        pass
    resume = delay_changes(plane.feeds.attachments, monkeypatch)
    await plane.client.delete("volumeattachments", "attachment")
    if is_stored:
        await plane.report("node-1", node_status_json=IN_USE)
    agent.send(status=node_pb2.StatusReport(sequence=1, node_status_json=IN_USE))
    await plane.caught_up()
    await agent.heartbeat()
    resume()
    await agent.receive("status_ack")
    assert (WatchEvent.DELETED, "attachment") in [(event.kind, event.object.name) for event in agent.events]


async def volumes_in_use(plane: Plane) -> tuple[str, ...]:
    return (await plane.client.get(Node, "node-1")).status.volumes_in_use


async def test_a_volume_that_is_used_again_is_stored_although_the_cache_still_shows_it(
    plane: Plane, monkeypatch: pytest.MonkeyPatch
) -> None:
    await plane.create("Node", "node-1")
    await plane.report("node-1", node_status_json=IN_USE)
    resume = delay_changes(plane.feeds.nodes, monkeypatch)
    await plane.report("node-1", node_status_json=UNUSED)
    report = asyncio.create_task(plane.report("node-1", node_status_json=IN_USE))
    await plane.until(lambda: plane.writer._waiting)
    await plane.until(lambda: not plane.writer._waiting)
    resume()
    await report
    assert await volumes_in_use(plane)


async def test_the_status_of_an_ended_session_does_not_overwrite_a_volume_in_use(plane: Plane) -> None:
    await plane.create("Node", "node-1")
    await plane.report("node-1", node_status_json=IN_USE)  # as the new session's Hello does
    await asyncio.gather(*(plane.report("node-1", node_status_json=status) for status in (UNUSED, IN_USE)))
    assert await volumes_in_use(plane)


def registered(*drivers: node_pb2.CSIDriver) -> node_pb2.CSIDrivers:
    return node_pb2.CSIDrivers(drivers=drivers)


async def test_the_drivers_of_a_node_are_its_csinode_and_its_labels(plane: Plane) -> None:
    node = await plane.create("Node", "node-1")

    async def drivers() -> Any:
        return (await plane.client.get(f"{STORAGE}/CSINode", "node-1"))["spec"]["drivers"]

    one = node_pb2.CSIDriver(name="disks", node_id="n1", topology={"example.com/zone": "a"}, max_volumes=3)
    await plane.report("node-1", csi_drivers=registered(one))
    (driver,) = await drivers()
    assert driver == {
        "name": "disks",
        "nodeID": "n1",
        "topologyKeys": ["example.com/zone"],
        "allocatable": {"count": 3},
    }
    found = await plane.client.get(Node, "node-1")
    assert found.metadata.labels["example.com/zone"] == "a"
    assert found.metadata.annotations["csi.volume.kubernetes.io/nodeid"] == '{"disks":"n1"}'
    document = await plane.client.get(f"{STORAGE}/CSINode", "node-1")
    assert document["metadata"]["ownerReferences"][0]["uid"] == node["metadata"]["uid"]
    other = node_pb2.CSIDriver(name="disks", node_id="n2")
    await plane.report("node-1", csi_drivers=registered(other))  # an entry can't change: it goes and comes
    assert [driver["nodeID"] for driver in await drivers()] == ["n2"]
    await plane.report("node-1", csi_drivers=registered())
    assert await drivers() == []


def test_a_driver_cannot_add_a_role_label_but_may_report_an_existing_one() -> None:
    role = {"node-role.kubernetes.io/storage": "yes"}
    drivers = [node_pb2.CSIDriver(name="disks", node_id="n1", topology=role)]
    unlabelled: Any = Node.from_dict({"metadata": {"name": "node-1"}})
    labelled: Any = Node.from_dict({"metadata": {"name": "node-1", "labels": role}})
    with pytest.raises(ApiError, match="may not set the label node-role"):
        node_metadata(unlabelled, drivers)
    assert node_metadata(labelled, drivers) is not None


async def test_a_claim_has_its_new_size_when_its_node_says_so_and_no_other_one(plane: Plane) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = await plane.create("PersistentVolumeClaim", "data", spec=spec)
    pending = [{"type": "FileSystemResizePending", "status": "True"}, {"type": "Other", "status": "True"}]
    status = {"phase": "Bound", "capacity": {"storage": "1Gi"}, "conditions": pending}
    await plane.client.update({**claim, "status": status}, subresource="status")
    await plane.pod("web", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    grown = node_pb2.GrownClaim(namespace="default", name="data", uid=claim["metadata"]["uid"], capacity="2Gi")
    ack = await plane.report("node-2", grown_claims=[grown])
    assert ack.errors[0].reason == "Forbidden"
    assert not (await plane.report("node-1", grown_claims=[grown])).errors
    found = await plane.client.get("v1/PersistentVolumeClaim", "data", "default")
    assert found["status"]["capacity"] == {"storage": "2Gi"}
    assert [one["type"] for one in found["status"]["conditions"]] == ["Other"]
