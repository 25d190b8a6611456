"""Lists local volumes: the PersistentVolumes in the store, and orphaned data that exists only on a node's disk."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final
from urllib.parse import urlencode

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.machine import nodepages
from steersman_common import localvolumes as local
from steersman_common.notfound import ignoring
from steersman_common.trash import TrashedVolume

HOSTNAME: Final = "kubernetes.io/hostname"
ORPHANED: Final = "Orphaned"
MISSING: Final = "Missing"
TERMINATING: Final = "Terminating"
NODE_TIMEOUT_S: Final = 15.0  # how long a node may take to list the volumes on its disks


@dataclass(frozen=True, slots=True)
class Volume:
    """A volume on a node.

    Attributes:
        status: a PersistentVolume's phase, Terminating, Orphaned, Missing, DiskFull or ReadOnly; or a state of the trash.
        claim: as "namespace/name". For an orphan, the claim that it last had.
        document: the PersistentVolume. For an orphan, the description that its node reports.
        trashed: the TrashedVolume, if the volume is in the trash.
    """

    name: str
    status: str
    node: str
    path: str
    claim: str = ""
    capacity: str = ""
    message: str = ""
    document: Document = field(default_factory=dict)
    trashed: TrashedVolume | None = None

    def to_dict(self) -> dict[str, str]:
        """Return the volume for `-o json`."""
        keys = ("name", "status", "node", "path", "claim", "capacity", "message")
        fields = {key: getattr(self, key) for key in keys}
        if self.trashed is not None:
            fields |= {
                "deleted": self.trashed.metadata.creation_timestamp,
                "expires": self.trashed.spec.expiration_time,
            }
        return fields


@dataclass(frozen=True, slots=True)
class Listing:
    """The volumes that were found. `unsearched` maps each node that could not be searched for orphans to the reason."""

    volumes: list[Volume]
    unsearched: dict[str, str]
    trash: list[Volume] = field(default_factory=list)


async def list_volumes(client: AsyncClient, node: str = "") -> Listing:
    """The volumes of all nodes, or of one. Raises ApiError."""
    nodes = (await client.list("nodes")).items
    parents = [
        parameters["path"]
        for storage_class in (await client.list("storageclasses")).items
        if storage_class["provisioner"] == local.PROVISIONER
        and "path" in (parameters := storage_class.get("parameters") or {})
        and parameters.get("shared") != "true"
    ]
    names = [name for document in nodes if node in ("", name := document["metadata"]["name"])]
    answers = dict(zip(names, await asyncio.gather(*(_on_disk(client, name, parents) for name in names)), strict=True))
    # Read the store after the disks, so that a volume that is created meanwhile does not look like an orphan.
    trash_before = await _visible_trash(client)  # the same applies to a volume that enters or leaves the trash
    stored = (await client.list("persistentvolumes")).items
    trash = await _visible_trash(client)
    in_trash = {(volume.node, volume.path) for volume in (*trash_before, *trash)}
    on_disk = {name: answer for name, answer in answers.items() if not isinstance(answer, str)}
    in_trash |= {
        (name, entry["path"]) for name, entries in on_disk.items() for entry in entries if entry.get("trashed")
    }
    # Another node may see the same disk. Its own outdated copy would have another UID.
    trashed_data = {
        (v.path, uid) for v in (*trash_before, *trash) if v.trashed for uid in (None, *v.trashed.volume_uids)
    }
    trashed_data |= {
        (entry["path"], entry.get("uid"))
        for name, entries in on_disk.items()
        for entry in entries
        if (name, entry["path"]) in in_trash
    }

    def is_trashed(orphan: Volume) -> bool:
        return (orphan.path, orphan.document.get("uid")) in trashed_data or ("", orphan.path) in in_trash

    volumes = [
        volume
        for volume in compare(stored, nodes, on_disk)
        if node in ("", volume.node) and not (volume.status == ORPHANED and is_trashed(volume))
    ]
    unsearched = {name: answer for name, answer in answers.items() if isinstance(answer, str)}
    return Listing(volumes, unsearched, [volume for volume in trash if node in ("", volume.node)])


async def list_trash(client: AsyncClient, namespace: str = "") -> list[Volume]:
    """List the whole trash, oldest first. Raises ApiError.

    A user who may not list the whole trash gets the trashed volumes of `namespace`.
    """
    try:
        trash = await client.list(TrashedVolume)
    except ApiError as error:
        if error.reason == "NotFound":  # the cluster's version has no trash
            return []
        if error.reason != "Forbidden" or not namespace:
            raise
        uid = (await client.get("namespaces", namespace))["metadata"]["uid"]
        trash = await client.list(TrashedVolume, fields=f"spec.namespace={namespace},spec.namespaceUID={uid}")
    return [
        Volume(
            trashed.name,
            trashed.state,
            "" if trashed.is_shared else trashed.spec.node,
            str(PurePosixPath(trashed.path)),
            trashed.claim,
            str(trashed.volume.spec.capacity["storage"]),
            trashed=trashed,
        )
        for trashed in sorted(
            trash, key=lambda trashed: (trashed.metadata.creation_timestamp, trashed.metadata.revision)
        )
    ]


async def _visible_trash(client: AsyncClient) -> list[Volume]:
    """List the trash, or nothing if the user may not list it.

    A role that was written before the trash existed must still be able to list volumes.
    """
    with ignoring("Forbidden"):
        return await list_trash(client)
    return []


async def _on_disk(client: AsyncClient, node: str, parents: Sequence[str]) -> list[Document] | str:
    """Return the volumes on a node's disks, or an error message."""
    query = urlencode({"parent": parents}, doseq=True)
    status, body = await nodepages.read(client, node, "volumes", query, NODE_TIMEOUT_S)
    if status != 200:
        return "its agent is too old to list volumes" if status == 404 else body
    volumes: list[Document] = json.loads(body)["volumes"]
    return volumes


def compare(
    stored: Iterable[Document], nodes: Iterable[Document], on_disk: Mapping[str, list[Document]]
) -> list[Volume]:
    """Join the PersistentVolumes with what each node has on its disks."""
    by_hostname = {
        node["metadata"].get("labels", {}).get(HOSTNAME, node["metadata"]["name"]): node["metadata"]["name"]
        for node in nodes
    }
    volumes = [_stored(document, by_hostname) for document in stored if _path(document)]
    by_path: dict[str, list[Volume]] = {}
    for volume in volumes:
        by_path.setdefault(volume.path, []).append(volume)
    for node, descriptions in on_disk.items():
        for description in descriptions:
            path = description["path"]
            if not any(_owns(volume, node, description) for volume in by_path.get(path, ())):
                claim, capacity = description.get("claim", ""), description.get("capacity", "")
                volumes.append(Volume(PurePosixPath(path).name, ORPHANED, node, path, claim, capacity, "", description))
    return sorted(volumes, key=lambda volume: (volume.node, volume.claim, volume.name))


def _owns(volume: Volume, node: str, description: Document) -> bool:
    """Whether data at a volume's path is that volume's. Another node may see the same disk, or have an outdated copy."""
    return volume.node in ("", node) or description.get("uid") in (None, volume.document["metadata"]["uid"])


def _path(document: Document) -> str:
    source = document["spec"].get("local") or document["spec"].get("hostPath") or {}
    return str(PurePosixPath(source["path"])) if source else ""


def _stored(document: Document, by_hostname: Mapping[str, str]) -> Volume:
    metadata, spec = document["metadata"], document["spec"]
    annotations = metadata.get("annotations", {})
    hostnames = {
        value
        for term in spec.get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms", ())
        for expression in term.get("matchExpressions", ())
        if (expression["key"], expression["operator"]) == (HOSTNAME, "In")
        for value in expression["values"]
    }
    hostname = hostnames.pop() if len(hostnames) == 1 else ""
    node = by_hostname.get(hostname, hostname)
    status, message = document.get("status", {}).get("phase", ""), annotations.get(local.PROBLEM_MESSAGE, "")
    if metadata.get("deletionTimestamp") and local.PROTECTION not in metadata.get("finalizers", ()):
        status = TERMINATING
    elif local.JOURNAL in annotations:
        status = "Moving"
    elif hostname and hostname not in by_hostname:
        status, message = MISSING, f"{hostname} is not in the cluster"
    elif problem := annotations.get(local.PROBLEM):
        status = MISSING if problem == local.DATA_MISSING else problem
    reference = spec.get("claimRef") or {}
    claim = f"{reference.get('namespace', '')}/{reference.get('name', '')}" if reference else ""
    capacity = annotations.get(local.ACTUAL_CAPACITY) or str(spec["capacity"]["storage"])
    return Volume(metadata["name"], status, node, _path(document), claim, capacity, message, document)


def at_risk(volumes: Iterable[Volume]) -> list[Volume]:
    """The volumes whose data would be lost with their node's disk: all that have data and are not being deleted anyway."""
    return [volume for volume in volumes if volume.status != MISSING and not _is_being_deleted(volume)]


def _is_being_deleted(volume: Volume) -> bool:
    released = volume.status in ("Released", TERMINATING)
    return released and volume.document["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
