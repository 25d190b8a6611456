"""Scenes with the claim `notes` and its volume."""

from __future__ import annotations

from typing import Any

from steersman_common.volumes import local
from steersman_control.transport.questions import ListVolumes
from tests.unit.control.insight.why.world import Scene, node

CLAIM = "PersistentVolumeClaim"


def with_claim(used: int = 10, *, enforced: bool = True, expandable: bool = True, **status: Any) -> Scene:
    world = Scene()
    world.put(f"""
        apiVersion: storage.k8s.io/v1
        kind: StorageClass
        metadata: {{name: local}}
        provisioner: {local.PROVISIONER}
        allowVolumeExpansion: {expandable}
    """)
    spec = {"volumeName": "v", "storageClassName": "local", "resources": {"requests": {"storage": "200Mi"}}}
    status = {"phase": "Bound", **status}
    world.put({"apiVersion": "v1", "kind": CLAIM, "metadata": {"name": "notes"}, "spec": spec, "status": status})
    world.usage["notes"] = {"usedBytes": used, "availableBytes": 100 - used, "enforced": enforced}
    return world


def add_volume(world: Scene, policy: str = "Delete") -> None:
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: "node-1"}
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-1"]}]}
    spec = {
        "claimRef": {"namespace": "default", "name": "notes", "uid": "earlier"},
        "persistentVolumeReclaimPolicy": policy,
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
    }
    metadata = {"name": "v", "annotations": annotations}
    world.put({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})


def with_missing_data(*on_disk: dict[str, Any]) -> Scene:
    """A claim whose data is missing on node-2, and what node-1 has on its disk."""
    world = with_claim(conditions=[{"type": local.DATA_MISSING, "status": "True", "message": "It is missing"}])
    add_volume(world)
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-2"]}]}
    spec = {"local": {"path": "/v/v"}, "capacity": {"storage": "1Gi"}}
    spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [on_node]}}
    world.change("PersistentVolume", "v", spec=spec, metadata={"annotations": {local.SELECTED_NODE: "node-2"}})
    world.put(node("node-1"))
    world.put(node("node-2", ready=False))
    world.agents.replies[ListVolumes] = {"volumes": list(on_disk)}
    return world
