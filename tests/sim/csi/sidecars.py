"""Models of the CSI sidecars external-attacher, external-provisioner and external-resizer. Each call is one pass.

The attacher puts no finalizer on volumes, like that of a driver without ControllerPublishVolume. A PersistentVolume can
therefore be gone before its attachment.
"""

from __future__ import annotations

from typing import Any

from grpc import StatusCode

from steersman import AsyncClient, quantity
from steersman_common.volumes.csi import attachment_name
from tests.sim.csi.driver import NAME, Fault, Storage

ATTACHER = f"external-attacher/{NAME.replace('.', '-')}"
PROVISIONER = "external-provisioner.volume.kubernetes.io/finalizer"
WITHOUT_EFFECT = (Fault.REFUSED, Fault.NO_ANSWER, Fault.DRIVER_DIES_BEFORE)


class Sidecars:
    def __init__(self, client: AsyncClient, storage: Storage) -> None:
        self._client = client
        self._storage = storage

    async def attach(self) -> None:
        for attachment in await self._client.list("volumeattachments"):
            metadata, node = attachment["metadata"], attachment["spec"]["nodeName"]
            name = metadata["name"]
            (handle,) = (handle for handle in self._storage.disks if attachment_name(NAME, handle, node) == name)
            if "deletionTimestamp" in metadata:
                await self._detach(name, handle, node)
            elif not attachment["status"]["attached"]:
                await self._client.patch("volumeattachments", name, {"metadata": {"finalizers": [ATTACHER]}})
                await self._attach(name, handle, node)

    async def _attach(self, name: str, handle: str, node: str) -> None:
        fault = self._storage.fault("ControllerPublishVolume")
        code = StatusCode.INTERNAL if fault in WITHOUT_EFFECT else self._storage.attach(handle, node)
        if fault is not None and code == StatusCode.OK:
            code = StatusCode.DEADLINE_EXCEEDED
        self._storage.log.append(f"  attach {handle} to {node}: {code.name}")
        status: dict[str, Any] = {"attached": True, "attachError": None}
        if code != StatusCode.OK:
            status = {"attachError": {"message": code.name, "errorCode": code.value[0]}}
        await self._client.patch("volumeattachments", name, {"status": status}, subresource="status")

    async def _detach(self, name: str, handle: str, node: str) -> None:
        fault = self._storage.fault("ControllerUnpublishVolume")
        self._storage.log.append(f"  detach {handle} from {node} {fault.name if fault else ''}")
        if fault not in WITHOUT_EFFECT:
            self._storage.detach(handle, node)
        if fault is None:
            await self._client.patch("volumeattachments", name, {"metadata": {"finalizers": None}})

    async def reclaim(self) -> None:
        for volume in await self._client.list("persistentvolumes"):
            if volume["spec"]["persistentVolumeReclaimPolicy"] != "Delete" or volume["status"]["phase"] != "Released":
                continue
            name, handle = volume["metadata"]["name"], volume["spec"]["csi"]["volumeHandle"]
            if PROVISIONER not in volume["metadata"]["finalizers"]:
                continue
            fault = self._storage.fault("DeleteVolume")
            if fault not in WITHOUT_EFFECT and self._storage.delete(handle) and fault is None:
                await self._client.delete("persistentvolumes", name)
                patch = {"metadata": {"$deleteFromPrimitiveList/finalizers": [PROVISIONER]}}
                await self._client.patch("persistentvolumes", name, patch, format="strategic")

    async def resize(self) -> None:
        """Hand each larger request to the node, as for a driver that expands volumes only there."""
        for claim in await self._client.list("persistentvolumeclaims", "default"):
            status, requested = claim["status"], claim["spec"]["resources"]["requests"]["storage"]
            if status["phase"] != "Bound" or quantity.units(requested) <= quantity.units(status["capacity"]["storage"]):
                continue
            step = status.get("allocatedResourceStatuses", {}).get("storage")
            if step in ("NodeResizePending", "NodeResizeInProgress"):
                continue
            if step == "NodeResizeInfeasible" and status["allocatedResources"]["storage"] == requested:
                continue
            size = {"storage": requested}
            await self._client.patch("persistentvolumes", claim["spec"]["volumeName"], {"spec": {"capacity": size}})
            pending = {
                "allocatedResources": size,
                "allocatedResourceStatuses": {"storage": "NodeResizePending"},
                "conditions": [{"type": "FileSystemResizePending", "status": "True"}],
            }
            name = claim["metadata"]["name"]
            await self._client.patch("pvc", name, {"status": pending}, "default", subresource="status")
