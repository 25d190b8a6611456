"""Volumes of drivers decide where a pod can go: how many a node takes, where there is room, which places a class allows."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from steersman.types import Node
from steersman.types.storage import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from steersman_common.volumes import failover
from steersman_control.scheduler.filters import node_volume_limits, volume_binding
from steersman_control.scheduler.volumes import VolumeLookup


def claim(name: str, volume: str = "") -> PersistentVolumeClaim:
    spec = {"storageClassName": "fast", "volumeName": volume, "resources": {"requests": {"storage": "5Gi"}}}
    return PersistentVolumeClaim.from_dict(
        {"metadata": {"namespace": "default", "name": name, "uid": name}, "spec": spec}
    )


def lookup(*claims: PersistentVolumeClaim, **more: Any) -> VolumeLookup:
    fast = {"provisioner": "disks", "volumeBindingMode": "WaitForFirstConsumer", **more.pop("storage_class", {})}
    volumes = {
        one.spec.volume_name: PersistentVolume.from_dict(
            {
                "metadata": {"name": one.spec.volume_name},
                "spec": {
                    "claimRef": {"uid": one.uid},
                    "csi": {"driver": "disks", "volumeHandle": one.spec.volume_name},
                },
            }
        )
        for one in claims
        if one.spec.volume_name
    }
    return VolumeLookup(
        lambda _namespace, name: next((one for one in claims if one.name == name), None),
        volumes.get,
        storage_class=lambda _name: StorageClass.from_dict({"metadata": {"name": "fast"}, **fast}),
        **more,
    )


def uses(*names: str) -> dict[str, Any]:
    return {"volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]}


def test_a_node_takes_as_many_volumes_as_its_driver_can_attach(node: Any, pod: Any, table: Any) -> None:
    nodes = table(node("full"), node("free"), node("unbounded"))
    drivers = {
        "full": [{"name": "disks", "allocatable": {"count": 2}}],
        "free": [{"name": "disks", "allocatable": {"count": 3}}],
    }
    limits = [
        CSINode.from_dict({"metadata": {"name": name}, "spec": {"drivers": has}}) for name, has in drivers.items()
    ]
    held = {"attacher": "disks", "nodeName": "full", "source": {"persistentVolumeName": "b"}}
    nodes.volumes = lookup(
        claim("one", "a"),
        claim("two", "b"),
        claim("new"),
        csi_nodes=lambda: limits,
        attachments=lambda: [VolumeAttachment.from_dict({"metadata": {"name": "x"}, "spec": held})],
    )
    nodes.place(pod("here", **uses("one")), "full")

    def refused(*names: str) -> list[str]:
        found = node_volume_limits.refuse(pod("p", **uses(*names)), nodes)
        return [name for one in found for name in nodes.named(one.nodes & nodes.alive)]

    assert refused("new") == ["full"]
    assert refused("one", "two") == [], "they are attached there already"
    assert refused("one", "two", "new") == ["full"]


@pytest.mark.parametrize(
    ("room", "topology", "reachable"),
    [
        ({"capacity": "9Gi"}, {"matchLabels": {"zone": "a"}}, ["in-a"]),
        ({"capacity": "9Gi"}, {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}, ["in-a", "in-b"]),
        ({"capacity": "9Gi"}, {}, ["in-a", "in-b", "nowhere"]),
        ({"capacity": "9Gi"}, None, []),
        ({"capacity": "4Gi"}, {}, []),
        ({"capacity": "9Gi", "maximumVolumeSize": "1Gi"}, {}, []),
    ],
)
def test_a_pod_goes_where_its_driver_has_room(
    node: Any, pod: Any, table: Any, room: Any, topology: Any, reachable: list[str]
) -> None:
    capacity = {"metadata": {"name": "c"}, "storageClassName": "fast", **room}
    if topology is not None:
        capacity["nodeTopology"] = topology
    driver = CSIDriver.from_dict({"metadata": {"name": "disks"}, "spec": {"storageCapacity": True}})
    nodes = table(node("in-a", labels={"zone": "a"}), node("in-b", labels={"zone": "b"}), node("nowhere"))
    nodes.volumes = lookup(
        claim("new"), driver=lambda _name: driver, capacities=lambda: [CSIStorageCapacity.from_dict(capacity)]
    )
    refusals = volume_binding.refuse(pod("p", **uses("new")), nodes)
    refused = {name for one in refusals for name in nodes.named(one.nodes & nodes.alive)}
    assert sorted({"in-a", "in-b", "nowhere"} - refused) == reachable
    assert {one.reason for one in refusals} <= {volume_binding.NO_CAPACITY}


def test_a_volume_is_made_only_where_its_class_allows_it(node: Any, pod: Any, table: Any) -> None:
    terms = [{"matchLabelExpressions": [{"key": "zone", "values": ["a", "c"]}]}]
    nodes = table(node("in-a", labels={"zone": "a"}), node("in-b", labels={"zone": "b"}))
    nodes.volumes = lookup(claim("new"), storage_class={"allowedTopologies": terms})
    (refusal,) = volume_binding.refuse(pod("p", **uses("new")), nodes)
    assert nodes.named(refusal.nodes & nodes.alive) == ["in-b"]


def test_a_claim_that_names_a_missing_volume_gets_no_node(node: Any, pod: Any, table: Any) -> None:
    nodes = table(node("a"))
    nodes.volumes = replace(lookup(claim("one", "absent")), volume=lambda _name: None)
    refusals = volume_binding.refuse(pod("p", **uses("one")), nodes)
    assert [refusal.reason for refusal in refusals] == [volume_binding.IMMEDIATE]


def test_a_new_replicated_volume_goes_only_to_a_node_with_btrfs(node: Any, pod: Any, table: Any) -> None:
    debian = Node.from_dict({"metadata": {"name": "debian"}, "status": {"declaredFeatures": [failover.FEATURE]}})
    nodes = table(debian, node("rocky"))
    nodes.volumes = lookup(claim("new"), storage_class=failover.storage_class())
    refusals = volume_binding.refuse(pod("p", **uses("new")), nodes)
    refused = [(refusal.reason, name) for refusal in refusals for name in nodes.named(refusal.nodes & nodes.alive)]
    assert refused == [(volume_binding.NO_BTRFS, "rocky")]
