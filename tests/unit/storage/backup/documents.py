"""Nodes and volumes, as a backup lists them."""

from __future__ import annotations

from typing import Any

from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.builder import affinity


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
