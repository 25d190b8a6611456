"""Gives a new claim its files, all or nothing, in the way of a restore.

1. Create the claim with the annotation FILLING, and with the name of a volume that does not exist. No pod can use it.
2. Have the node unpack the files beside that volume's path, and rename them into place.
3. Create the PersistentVolume, which binds the claim.
4. Record the copy of a Docker volume on its Node, and remove the annotation.

An `up` that finds the annotation repeats from step 2 if the volume is missing, and otherwise from step 4.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.compose.conversion.origins import NamedVolume, Origin
from steersman_cli.compose.intake import _localfiles
from steersman_cli.compose.intake._needs import FILLING, FROM_DIRECTORY
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes import builder, classes, local
from steersman_common.volumes.data import data_id
from steersman_common.volumes.hostdata import Copy
from steersman_storage.volumes import datacheck, transfer
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import format_size

FILLED_WITH: Final = "compose.steersman.io/filled-with"  # annotation of a claim: the fingerprint of its directory
REPORT_S: Final = 5.0  # between two lines about the progress


@dataclass(frozen=True, slots=True)
class DockerVolume:
    """A named volume of one node's Docker."""

    node: str
    name: str

    def __str__(self) -> str:
        return f"Docker's volume {self.name} on {self.node}"


@dataclass(frozen=True, slots=True)
class Fill:
    """One claim to fill on a node. `unfinished` is the claim that an interrupted `up` has left."""

    manifest: Document
    source: DockerVolume | Path
    node: Node
    storage_class: Document
    unfinished: Document | None = None

    @property
    def claim(self) -> str:
        return str(self.manifest["metadata"]["name"])

    def volume(self, claim: Document, name: str) -> Document:
        settings = builder.settings_for(claim, self.storage_class)
        return builder.build_volume(name, builder.request_of(claim), settings, self.node)


class LineProgress:
    """Reports a copy in lines, which suit both a terminal and the log of a pipeline."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._now = asyncio.get_running_loop().time
        self._total_bytes = 0
        self._copied_bytes = 0
        self._reported_at = 0.0

    def begin(self, step: str, total_bytes: int | None = None) -> None:
        self._say(f"{step}: {format_size(total_bytes or 0)}")
        self._total_bytes = total_bytes or 0
        self._copied_bytes = 0
        self._reported_at = self._now()

    def advance(self, count: int) -> None:
        self._copied_bytes += count
        if self._now() - self._reported_at >= REPORT_S:
            self._reported_at = self._now()
            total_bytes = max(self._total_bytes, self._copied_bytes)  # the archive's headers are not in the estimate
            self._say(f"  {format_size(self._copied_bytes)} of {format_size(total_bytes)}")

    def warn(self, message: str) -> None:
        self._say(f"Warning: {message}")


def new_volume_name() -> str:
    return f"pvc-{SystemEntropy().uid()}"


async def class_of(client: AsyncClient, claim: Document) -> Document:
    """Return the class that a claim will have. Raises ApiError, and VolumeError unless its volumes can be filled."""
    name = classes.class_name(claim)
    if not name:  # admission chooses the default class, and the claim's namespace may not exist yet
        trial = claim | {"metadata": {"generateName": "trial-", "namespace": "kube-system"}}
        name = classes.class_name(await client.create(trial, namespace="kube-system", dry_run=True))
    storage_class: Document | None = await or_none(client.get("storageclasses", name)) if name else None
    problem = builder.class_problem(claim, storage_class)
    if problem or storage_class is None:
        raise VolumeError(
            f"the storage class of the claim {claim['metadata']['name']} is {name or 'not set'}: {problem}"
        )
    return storage_class


async def rehearse(client: AsyncClient, fill: Fill) -> None:
    """Raise ApiError or VolumeError if this user or that node could not fill the claim. Nothing is changed."""
    volume = fill.volume(fill.manifest, new_volume_name())
    await client.create(volume, dry_run=True)
    await transfer.check_destination(client, fill.node.name, volume)


async def run(client: AsyncClient, fill: Fill, progress: LineProgress) -> Document:
    """Take the first three steps, and return the claim. Raises ApiError, OSError, VolumeError."""
    claim = fill.unfinished or await _reserve(client, fill)
    volume = fill.volume(claim, claim["spec"]["volumeName"])
    try:
        volume["metadata"]["annotations"] |= await _copy(client, fill, volume, progress)
    except (ApiError, OSError, VolumeError):
        with suppress(ApiError):  # the next `up` may have another size or class for it
            await client.delete(CLAIMS, fill.claim, claim["metadata"]["namespace"], uid=claim["metadata"]["uid"])
        raise
    await client.create(volume)
    return claim


async def _reserve(client: AsyncClient, fill: Fill) -> Document:
    source = fill.source.node if isinstance(fill.source, DockerVolume) else FROM_DIRECTORY
    reservation = {"metadata": {"annotations": {FILLING: source}}, "spec": {"volumeName": new_volume_name()}}
    claim: Document = await client.create(merge_patch(fill.manifest, reservation))
    return claim


async def _copy(client: AsyncClient, fill: Fill, volume: Document, progress: LineProgress) -> dict[str, str]:
    """Put the files at a volume's path, and return the annotations that describe them."""

    async def send(archive: AsyncIterable[bytes], total_bytes: int) -> str:
        progress.begin(f"Copying {fill.source} to the claim {fill.claim} on {fill.node.name}", total_bytes)
        # The claim was never bound, so any data under its volume's random name is from an interrupted run.
        return await transfer.import_volume(client, fill.node.name, volume, archive, progress, overwrite=True)

    if isinstance(fill.source, DockerVolume):
        async with transfer.exported_from_docker(client, fill.source.node, fill.source.name) as export:
            layout = await send(export.next_archive(), export.total_bytes)
        return {local.LAYOUT: layout, local.FINGERPRINT: export.fingerprint}
    fingerprint = await asyncio.to_thread(_localfiles.fingerprint, fill.source)
    entries = await asyncio.to_thread(_localfiles.listing, fill.source)
    async with aclosing(transfer.read_in_thread(_localfiles.archive(fill.source))) as archive:
        layout = await send(archive, _localfiles.size_of(entries))
    return {local.LAYOUT: layout, local.FINGERPRINT: fingerprint}


async def finish(client: AsyncClient, claim: Document, origin: Origin) -> None:
    """Take the last step for a claim whose volume exists. Raises ApiError, VolumeError."""
    name, namespace = claim["metadata"]["name"], claim["metadata"]["namespace"]
    volume = await client.get(VOLUMES, claim["spec"]["volumeName"])
    await datacheck.verify(client, namespace, name, data_id(volume))
    source, fingerprint = annotations_of(claim)[FILLING], annotations_of(volume).get(local.FINGERPRINT, "")
    annotations: dict[str, str | None] = {FILLING: None}
    if source == FROM_DIRECTORY:
        annotations[FILLED_WITH] = fingerprint
    elif isinstance(origin, NamedVolume) and fingerprint:  # `down` may have replaced the claim by an empty one
        copy = Copy(source, origin.name, namespace, name, fingerprint)
        record = {copy.annotation: msgspec.json.encode(copy).decode()}
        with ignoring("NotFound"):
            await client.patch("nodes", source, {"metadata": {"annotations": record}})
    await datacheck.annotate_claim(client, claim, annotations)
