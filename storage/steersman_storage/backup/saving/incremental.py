"""Finds the layers that a new backup can build on, and stores a volume's new layer and index (`layers`).

A copy builds on the volume's newest copy that is consistent and not damaged. It reuses no layer that is missing, that a
damaged copy needs, or that is older than `layers.MAX_AGE`. Whatever it does not reuse, the node reads again.

A restore must also stay cheap. If it would read from more than 64 backups, or over three times the volume's size, the
files of the backups that contribute least are read again.

If the node has no space for a copy of all unknown files, it first sends some of them in steps. Each step becomes a layer,
on which the copy builds as on that of an earlier backup.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections import Counter, defaultdict
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from pathlib import PureWindowsPath
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.catalog import ID_TIME, LIVE_TAG, Manifest, Part, tags_of
from steersman_storage.backup.contents.expiry import MAX_CLOCK_SKEW
from steersman_storage.backup.contents.layers import Layer
from steersman_storage.backup.repository.restic import Restic, ResticError
from steersman_storage.volumes import transfer
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.transfer import Export, Progress

MAX_STEPS: Final = 48  # fewer than `layers.MAX_LAYERS`, which leaves some for the following backups


class Parents:
    """The copies that one backup can build on. It blocks, and raises BackupError.

    `stored` has the snapshots of the repository's backups and layers.
    """

    def __init__(self, restic: Restic, stored: Sequence[Document], manifest: Manifest, now: dt.datetime) -> None:
        self._restic = restic
        self._indexes: dict[str, str] = {}  # by archive: the restic snapshot of its newest usable index
        by_backup = defaultdict[str, list[Document]](list)
        for snapshot in stored:
            by_backup[tags_of(snapshot).get("backup", "")].append(snapshot)
        oldest, newest = (now - layers.MAX_AGE).strftime(ID_TIME), (now + MAX_CLOCK_SKEW).strftime(ID_TIME)
        self._reusable = {layer_id for layer_id in map(layers.id_of, stored) if oldest < layer_id < newest}
        for summary in catalog.summaries(stored):
            own = by_backup[summary.id]
            tags = next(tags_of(snapshot) for snapshot in own if snapshot["id"] == summary.snapshot)
            damaged = catalog.damaged_archives(own, summary)
            for snapshot in own:
                path = PureWindowsPath(snapshot["paths"][0])
                is_consistent = LIVE_TAG in tags and f"{LIVE_TAG}.{path.stem}" not in tags
                if path.name in damaged:
                    self._reusable -= layers.needed_by([snapshot])
                elif layers.needed_by([snapshot]) and is_consistent and summary.cluster_uid == manifest.cluster_uid:
                    self._indexes[path.name] = snapshot["id"]

    def layers_for(self, file: str) -> list[Layer]:
        """Return the layers that a new copy of a volume's archive may build on."""
        if file not in self._indexes:
            return []
        try:
            with self._restic.download(self._indexes[file], file) as stream:
                content = stream.read()
            index = layers.decode(content)
        except (ResticError, ValueError) as error:
            self._restic.warn(f"all files are read again, because the last copy's {file} cannot be read: {error}")
            return []
        return layers.worth_reusing([layer for layer in index if layer.id in self._reusable], layers.copy_size(index))


def stamps_of(offered: Mapping[str, Sequence[Layer]]) -> dict[str, list[bytes]]:
    """Return the stamps of each volume's layers."""
    known = {}
    for volume, own_layers in offered.items():
        known[volume] = [file.stamp for layer in own_layers for file in layer.files]
    return known


class VolumeWriter:
    """Stores the volumes of one backup. `stored` has the snapshots of the repository's layers.

    Attributes:
        needed_snapshots: those of the layers that the saved volumes need.
    """

    def __init__(self, restic: Restic, stored: Sequence[Document], manifest: Manifest, progress: Progress) -> None:
        self._restic = restic
        self._manifest = manifest
        self._progress = progress
        self._snapshots = {layers.id_of(snapshot): snapshot["id"] for snapshot in stored}  # by layer
        self._added = Counter[str]()  # by volume: the bytes of its layers that were new to the repository
        self.needed_snapshots: set[str] = set()

    async def save_steps(
        self,
        client: AsyncClient,
        node: str,
        volumes: Sequence[Document],
        offered: Mapping[str, Sequence[Layer]],
        max_freeze_s: int,
    ) -> dict[str, list[Layer]]:
        """Store the steps that a node needs. Returns the layers that each volume can then build on. Raises BackupError."""
        earlier = {volume: list(own_layers) for volume, own_layers in offered.items()}
        steps: dict[str, list[Layer]] = {volume: [] for volume in offered}
        while True:
            known = stamps_of({volume: [*earlier[volume], *steps[volume]] for volume in offered})
            max_steps = MAX_STEPS - sum(map(len, steps.values()))
            exports = transfer.steps(client, node, volumes, known, max_freeze_s=max_freeze_s, max_steps=max_steps)
            await self._receive_steps(exports, steps, max_steps)
            kept = {volume: layers.beside(earlier[volume], len(steps[volume])) for volume in offered}
            if kept == earlier:
                return {volume: [*earlier[volume], *steps[volume]] for volume in offered}
            earlier = kept  # the files of the other layers may need further steps

    async def _receive_steps(
        self, exports: AsyncGenerator[Export, None], steps: Mapping[str, list[Layer]], max_steps: int
    ) -> None:
        """A failure is only a warning, because a live copy is still possible."""
        number = 0
        try:
            async with aclosing(exports):
                async for export in exports:
                    number += 1
                    volume = next(iter(export.layered), "")
                    if volume not in steps or number > max_steps:
                        raise VolumeError("the node sent a step that it was not asked for")
                    self._progress.begin(f"saving step {number} of {volume}, because one copy does not fit on its node")
                    steps[volume].append(await self._save_layer(volume, export))
        except VolumeError as error:
            self._progress.warn(f"{', '.join(steps)} could not be copied in steps: {error}")

    async def save(self, volume: str, export: Export, offered: Sequence[Layer], tags: Sequence[str]) -> Part:
        """Store an export's next volume, whose node was told the stamps of `offered`. Raises BackupError, VolumeError.

        The node decides whether that is a plain archive or a layer. The index comes last, so
        a backup has it only if the layer is complete.
        """
        file = f"{volume}.tar"
        if volume not in export.layered:
            with catalog.writing(self._restic, self._manifest, file, self._progress, *tags) as writer:
                await _copy(export, writer)
            return msgspec.structs.replace(writer.part, added=writer.part.added + self._added[volume])
        index = layers.index_of(offered, await self._save_layer(volume, export))
        tags = (*tags, layers.needed_tag(index))
        with catalog.writing(self._restic, self._manifest, file, self._progress, *tags) as writer:
            await asyncio.to_thread(writer.write, layers.encode(index))
        self._manifest.format = catalog.LAYERED_FORMAT
        self.needed_snapshots.update(self._snapshots[layer.id] for layer in index)
        part = writer.part
        return msgspec.structs.replace(
            part, size=layers.copy_size(index), index_size=part.size, added=part.added + self._added[volume]
        )

    async def _save_layer(self, volume: str, export: Export) -> Layer:
        """Return the new layer, with all files that the node has listed."""
        files = await export.next_files()
        layer_id = f"{self._manifest.id}-{SystemEntropy().token(6)}"
        file = layers.file_of(layer_id)
        tags = (layers.TAG, f"{layers.ID_TAG}={layer_id}")
        with self._restic.unscoped.upload(file, self._manifest.cluster, tags) as upload:
            writer = catalog.PartWriter(upload, file, self._progress, self._restic.check_room)
            await _copy(export, writer)
        part = writer.part
        self._snapshots[layer_id] = part.snapshot
        self._added[volume] += part.added
        return Layer(layer_id, part.size, part.sha256, files)


async def _copy(export: Export, writer: catalog.PartWriter) -> None:
    async for chunk in export.next_archive():
        await asyncio.to_thread(writer.write_unhashed, chunk)
    writer.known_sha256 = export.sha256
