"""The upgrade checks of volumes, disks and Compose services that hold data."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from typing import Final
from urllib.parse import urlencode

import msgspec

from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import workloads
from node.volumes.diskimages.btrfs import image_size
from steersman import quantity
from steersman.client import AsyncClient
from steersman.types import KubeObject, Namespace
from steersman.types.storage import PersistentVolume
from steersman_cli.compose.convert import PROJECT
from steersman_common.volumes import failover, local, margins
from steersman_common.volumes.builder import mismatch, path_of
from steersman_common.volumes.listing import Disks
from steersman_common.volumes.room import mebibytes
from steersman_storage import nodepages

KINDS: Final = ("persistentvolumes", "storageclasses.storage.k8s.io")
NODE_TIMEOUT_S: Final = 5.0


def unshared_volumes(cluster: Cluster) -> Iterator[Affected]:
    """Find the clones and restored volumes of a shared class that only one node can use."""
    classes = {document["metadata"]["name"]: document for document in cluster.all("storageclasses")}
    for volume in cluster.all("persistentvolumes"):
        if not mismatch(volume, classes.get(volume["spec"].get("storageClassName"))):
            continue
        if claim := volume["spec"].get("claimRef"):
            yield Affected(f"pvc/{claim['name']} -n {claim['namespace']}")
        else:
            yield Affected(label("pv", KubeObject.from_dict(volume)))


def compose_volumes(cluster: Cluster) -> Iterator[Affected]:
    """Find the workloads of `steer compose`. Only their nodes know whether an image has a VOLUME."""
    for name, pod, _ in workloads(cluster):
        if PROJECT in pod.metadata.labels:
            yield Affected(name)


async def copies_without_room(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    """Before a rollback, find the sparse failover copies that an agent of 0.8.0 could not reserve, and would not update."""
    by_node: dict[str, list[PersistentVolume]] = {}
    for volume in await client.list(PersistentVolume):
        if node := failover.node_of(volume):
            by_node.setdefault(node, []).append(volume)
    for node, volumes in by_node.items():
        try:
            for effect in await _lack_of_room(client, node, volumes):
                yield effect
        except ConnectionError as error:
            names = ", ".join(label("pv", volume) for volume in volumes)
            yield f"{node} may have no room to reserve the failover copies of {names}: {error}"


async def _lack_of_room(client: AsyncClient, node: str, volumes: list[PersistentVolume]) -> list[str]:
    """Name all copies on a disk that cannot hold them together, because any of them may come last."""
    copies = msgspec.json.decode(await _page(client, node, "volumes"), type=Disks).failover_copies
    allocated = {copy.volume: copy.allocated for copy in copies}
    needed: Counter[int] = Counter()  # by device
    demands = []
    for volume in volumes:
        size = image_size(quantity.units(volume.spec.capacity["storage"])) - allocated.get(volume.name, 0)
        if size > 0:
            query = urlencode({"directory": str(path_of(volume.to_dict()).parent)})
            disk = json.loads(await _page(client, node, "spare", query))
            needed[disk["device"]] += size
            demands.append((volume, size, disk))
    effects = []
    for volume, size, disk in demands:
        if (lacking := needed[disk["device"]] - disk["bytes"]) > 0:
            effects.append(
                f"the failover copy of {label('pv', volume)} would reserve {mebibytes(size)} MiB more on {node}, whose "
                f"disk lacks {mebibytes(lacking)} MiB for its copies"
            )
    return effects


async def shrunk_volumes(client: AsyncClient, _settings: Namespace) -> AsyncIterator[str]:
    """Before a rollback, find the replicated volumes that an agent of 0.9.0 would leave resized down.

    It resizes the others up, as for an expansion. It refuses that for a claim that is larger than its disk.
    Raises ConnectionError at the end if a node has not answered, or has left out one of its volumes.
    """
    unanswered = []
    volumes = [volume for volume in await client.list(PersistentVolume) if failover.is_replicated(volume)]
    for node in sorted({local.node_of(volume) for volume in volumes}):
        try:
            protections = margins.decode(await _page(client, node, margins.PAGE))
        except ConnectionError as error:
            unanswered.append(f"{node} does not say which of its volumes are resized down: {error}")
            continue
        for volume in (volume for volume in volumes if local.node_of(volume) == node):
            found = protections.get(volume.name)
            if found is None:
                unanswered.append(f"{node} does not say whether {label('pv', volume)} is resized down")
            elif found.is_shrunk and quantity.units(volume.spec.capacity["storage"]) > found.disk_bytes:
                yield f"{label('pv', volume)} would stay resized down, at {path_of(volume.to_dict())} on {node}"
    if unanswered:
        raise ConnectionError("; ".join(unanswered))


async def _page(client: AsyncClient, node: str, path: str, query: str = "") -> str:
    status, body = await nodepages.read(client, node, path, query, NODE_TIMEOUT_S)
    if status != 200:
        raise ConnectionError(body)
    return body
