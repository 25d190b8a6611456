"""Finds the layers that a new backup can build on, and stores a volume's new layer and index (`layers`).

A copy builds on the volume's newest copy that is consistent and not damaged. It reuses no layer that is missing, that a
damaged copy needs, or that is older than `layers.MAX_AGE`. Whatever it does not reuse, the node reads again.

A restore must also stay cheap. If it would read from more than 64 backups, or over three times the volume's size, the
files of the backups that contribute least are read again.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections import defaultdict
from collections.abc import Sequence
from pathlib import PureWindowsPath

import msgspec

from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_storage.backup import catalog, layers
from steersman_storage.backup.catalog import ID_TIME, LIVE_TAG, Manifest, Part, tags_of
from steersman_storage.backup.expiry import MAX_CLOCK_SKEW
from steersman_storage.backup.layers import Layer
from steersman_storage.backup.restic import Restic, ResticError
from steersman_storage.volumes.transfer import Export, Progress


class Parents:
    """The copies that one backup can build on. It blocks, and raises BackupError."""

    def __init__(self, restic: Restic, manifest: Manifest, now: dt.datetime) -> None:
        self._restic = restic
        self._indexes: dict[str, str] = {}  # by archive: the restic snapshot of its newest usable index
        stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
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


async def _copy(export: Export, writer: catalog.PartWriter) -> None:
    async for chunk in export.next_archive():
        await asyncio.to_thread(writer.write_unhashed, chunk)
    writer.known_sha256 = export.sha256


async def save(
    restic: Restic,
    manifest: Manifest,
    volume: str,
    export: Export,
    offered: Sequence[Layer],
    progress: Progress,
    tags: Sequence[str],
) -> Part:
    """Store an export's next volume, whose node was told the stamps of `offered`. Raises BackupError, VolumeError.

    The node decides whether that is a plain archive or a layer. The index comes last, so
    a backup has it only if the layer is complete.
    """
    file = f"{volume}.tar"
    if volume not in export.layered:
        with catalog.writing(restic, manifest, file, progress, *tags) as writer:
            await _copy(export, writer)
        return writer.part
    files = await export.next_files()
    layer_id = f"{manifest.id}-{SystemEntropy().token(6)}"
    layer_file = layers.file_of(layer_id)
    with restic.unscoped.upload(layer_file, manifest.cluster, (layers.TAG, f"{layers.ID_TAG}={layer_id}")) as upload:
        layer_writer = catalog.PartWriter(upload, layer_file, progress, restic.check_room)
        await _copy(export, layer_writer)
    stored = layer_writer.part
    index = layers.index_of(offered, Layer(layer_id, stored.size, stored.sha256, files))
    with catalog.writing(restic, manifest, file, progress, *tags, layers.needed_tag(index)) as writer:
        await asyncio.to_thread(writer.write, layers.encode(index))
    part = writer.part
    manifest.format = catalog.LAYERED_FORMAT
    return msgspec.structs.replace(
        part, size=layers.copy_size(index), index_size=part.size, added=part.added + stored.added
    )
