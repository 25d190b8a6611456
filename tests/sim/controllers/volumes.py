"""Storage classes, claims, and pods that use them."""

from __future__ import annotations

from typing import Any

from steersman_common.volumes.local import PROVISIONER
from tests.support.objects import pod

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


def storage_class(name: str = "local", provisioner: str = PROVISIONER, **more: Any) -> dict[str, Any]:
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": provisioner,
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
        **more,
    }


def claim(name: str = "data", **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": {**CLAIM, **spec}}


def pod_with_volume(name: str, volume: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    volume = volume or {"persistentVolumeClaim": {"claimName": "data"}}
    return pod(name, **{"volumes": [{"name": "v", **volume}], **spec})


async def nodes(world: Any, *names: str) -> None:
    for name in names:
        await world.nodes.add(name)
    await world.fixpoint()
