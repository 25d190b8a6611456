"""Gives one volume or claim its saved data.

The data is on the node before a new claim or PersistentVolume is created, so no pod can start on an empty volume.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any

from steersman import quantity
from steersman._backup import objects
from steersman._backup.catalog import Backup, SavedVolume
from steersman._backup.restic import BackupError
from steersman._backup.selection import label, of_kind
from steersman._shared import localvolumes as local
from steersman._volumes import placement, recovery, transfer
from steersman._volumes.listing import MISSING, compare
from steersman._volumes.recovery import CLAIMS, VOLUMES
from steersman._volumes.transfer import DataExistsError, Progress
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.types import Node

Document = dict[str, Any]


@dataclass(slots=True)
class VolumeRestorer:
    """Restores volumes of one backup. Its methods return the node, and raise ApiError, BackupError or VolumeError.

    Attributes:
        target: the node to restore on. "": the volume's own node, or another if that one has left the cluster.
    """

    client: AsyncClient
    backup: Backup
    progress: Progress
    target: str = ""
    overwrite: bool = False
    _successors: dict[str, str] = field(default_factory=dict)  # by lost node, so that a pod's volumes stay together

    def _destination(self, nodes: dict[str, Node], home: str) -> Node:
        if self.target or home in nodes:
            return placement.ready_node(nodes, self.target or home)
        if home not in self._successors:
            taken = list(self._successors.values())
            self._successors[home] = min(placement.schedulable(nodes), key=taken.count)
        return nodes[self._successors[home]]

    async def _send(self, saved: SavedVolume, volume: Document, node: Node) -> str:
        """Put the saved data on a node. Returns its layout there."""
        original = self._saved_document(saved)["spec"]
        if original["volumeMode"] != volume["spec"]["volumeMode"]:
            raise BackupError(f"the saved volume has volumeMode {original['volumeMode']}, unlike the claim")

        async def archive() -> AsyncGenerator[bytes, None]:
            self.progress.begin(f"restoring {label(saved.name, saved.claim)} on {node.name}", saved.part.size)
            chunks = self.backup.read(saved.part)
            reading = asyncio.ensure_future(asyncio.sleep(0, b""))
            with closing(chunks):
                try:
                    while chunk := await asyncio.shield(
                        reading := asyncio.ensure_future(asyncio.to_thread(next, chunks, b""))
                    ):
                        yield chunk
                finally:
                    await asyncio.gather(reading, return_exceptions=True)  # a running generator cannot be closed

        async with aclosing(archive()) as chunks:
            return await transfer.import_volume(
                self.client, node.name, volume, chunks, self.progress, overwrite=self.overwrite
            )

    def _saved_document(self, saved: SavedVolume) -> Document:
        return next(d for d in of_kind(self.backup.objects, "PersistentVolume") if d["metadata"]["name"] == saved.name)

    async def into_volume(self, saved: SavedVolume, document: Document) -> str:
        """Restore into an existing PersistentVolume. Raises DataExistsError."""
        name = document["metadata"]["name"]
        if not placement.is_provisioned(document):
            raise BackupError(f"{name} was not provisioned by the cluster: restore into a new claim with --into")
        node_documents = (await self.client.list("nodes")).items
        nodes = {node.name: node for node in map(Node.from_dict, node_documents)}
        (volume,) = compare([document], node_documents, {})
        node = self._destination(nodes, volume.node)
        moves = volume.node not in ("", node.name)
        if volume.status != MISSING and local.LAYOUT in document["metadata"]["annotations"]:
            if self.overwrite:
                await placement.check_unused(self.client, volume)
            elif moves:
                raise DataExistsError(f"the volume already has data on {volume.node}")
        if not moves:
            await self._send(saved, document, node)
            return node.name
        async with placement.held(self.client, volume, node.name):
            try:
                layout = await self._send(saved, document, node)
            except DataExistsError as error:
                raise BackupError(f"{error}, which is an orphaned copy. Add --overwrite to replace it") from None
            await placement.rehome(self.client, volume, node, layout, self.progress)
        if volume.status != MISSING:
            self.progress.warn(
                f"the previous data of {name} stays on {volume.node}; `steer volume delete {name}` deletes it"
            )
        return node.name

    async def into_claim(self, saved: SavedVolume, saved_claim: Document, namespace: str, name: str) -> str:
        """Restore into a claim, which is created if it does not exist. Raises DataExistsError."""
        claim = await recovery.get_or_none(self.client, CLAIMS, name, namespace)
        if claim is not None and claim["metadata"].get("deletionTimestamp"):
            raise BackupError(f"the claim {namespace}/{name} is being deleted: wait until it is gone, or use --into")
        volume_name = claim["spec"].get("volumeName", "") if claim else ""
        if volume_name and (existing := await recovery.get_or_none(self.client, VOLUMES, volume_name)):
            owner = existing["spec"].get("claimRef") or {}
            if claim is None or owner.get("uid") != claim["metadata"]["uid"]:
                raise BackupError(
                    f"the claim {namespace}/{name} is not bound to its volume {volume_name}: delete the claim first"
                )
            return await self.into_volume(saved, existing)
        volume_name = volume_name or f"pvc-{SystemEntropy().uid()}"
        new_claim = objects.creatable(saved_claim, namespace)
        new_claim["metadata"]["name"] = name
        new_claim["spec"] = {k: v for k, v in new_claim["spec"].items() if not k.startswith("dataSource")}
        new_claim["spec"]["volumeName"] = volume_name
        if claim is None:
            await self.client.create(new_claim, namespace=namespace, dry_run=True)  # a quota may refuse it
        node = self._destination({node.name: node for node in (await self.client.list(Node)).items}, saved.node)
        volume = _new_volume(self._saved_document(saved), volume_name, claim or new_claim, node)
        await self.client.create(volume, dry_run=True)
        volume["metadata"]["annotations"][local.LAYOUT] = await self._send(saved, volume, node)
        await self.client.create(volume)
        if claim is None:
            await self.client.create(new_claim, namespace=namespace)

        async def is_bound() -> bool:
            current = await self.client.get(CLAIMS, name, namespace)
            if current["spec"].get("volumeName", volume_name) != volume_name:
                raise BackupError(
                    f"the claim {namespace}/{name} got another volume meanwhile; the data is in {volume_name}"
                )
            return bool(current.get("status", {}).get("phase") == "Bound")

        await recovery.until(is_bound, f"the claim {namespace}/{name} is not bound to {volume_name}")
        return node.name


def _new_volume(saved: Document, name: str, claim: Document, node: Node) -> Document:
    """A PersistentVolume like a saved one, reserved for a claim."""
    source = "local" if "local" in saved["spec"] else "hostPath"
    sizes = (saved["spec"]["capacity"]["storage"], claim["spec"]["resources"]["requests"]["storage"])
    spec = {
        **saved["spec"],
        **{
            key: claim["spec"][key] for key in ("accessModes", "storageClassName", "volumeMode") if key in claim["spec"]
        },
        source: {"path": str(PurePosixPath(saved["spec"][source]["path"]).with_name(name))},
        "capacity": {"storage": max(map(str, sizes), key=quantity.units)},
        "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        | {key: value for key, value in claim["metadata"].items() if key in ("namespace", "name", "uid")},
    }
    if source == "local":
        spec["nodeAffinity"] = recovery.affinity(node)
    annotations = {key: value for key, value in saved["metadata"]["annotations"].items() if key == local.SIZE}
    annotations |= {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: node.name}
    metadata = {"name": name, "annotations": annotations, "finalizers": [local.FINALIZER]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
