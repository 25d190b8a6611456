"""Nodes and volumes, as a backup lists them."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import Mock

from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.builder import affinity
from steersman_storage.backup.contents.catalog import OBJECTS, Backup, Manifest, Part, SavedVolume
from steersman_storage.backup.restoring.restoresource import Source

ARCHIVE_BYTES = 1000


def document(kind: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "shop", "uid": name}, **fields}


def node(name: str, ready: str = "True") -> dict[str, Any]:
    return document("Node", name, status={"conditions": [{"type": "Ready", "status": ready}]})


def volume(name: str, on: str = "a", **source: Any) -> dict[str, Any]:
    place = source or {"local": {"path": f"/volumes/{name}"}, "nodeAffinity": affinity(Node.from_dict(node(on)))}
    spec = {"capacity": {"storage": "1Gi"}, "claimRef": {"namespace": "shop", "name": name}, **place}
    result = document("PersistentVolume", name, spec=spec, status={"phase": "Bound"})
    result["metadata"]["annotations"] = (
        {} if source else {local.PROVISIONED_BY: local.PROVISIONER, local.LAYOUT: "image"}
    )
    return result


def provisioned(annotations: dict[str, str] | None = None, on: str = "a", **spec: Any) -> dict[str, Any]:
    """The volume `data` of the class `local`, with all the fields that a restore reads."""
    result = volume("data", on)
    result["spec"] |= {"volumeMode": "Filesystem", "storageClassName": "local", **spec}
    result["metadata"]["annotations"] |= {local.SELECTED_NODE: on, **(annotations or {})}
    return result


def source_of(saved: dict[str, Any], size: int = ARCHIVE_BYTES) -> Source:
    """The copy of a volume of the claim shop/data."""
    copy = SavedVolume(saved["metadata"]["name"], "shop/data", "a", Part("s1", "data.tar", size, "0" * 64, size))
    manifest = Manifest("b1", "prod", "2026-01-01T00:00:00Z", "0", volumes=[copy])
    return Source(Backup(Mock(), manifest, {OBJECTS: json.dumps([saved]).encode()}), copy)


def annotated_claim(name: str, annotations: dict[str, str]) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default", "annotations": annotations}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
