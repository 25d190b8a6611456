"""Makes a backup: the state and keys, then the images, then the volumes.

The state is saved first, so every volume that it names is at least as new as the state. A volume or image that fails
makes the backup partial, and does not stop the others. So does a live copy. A failure of the repository stops the backup.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy, rfc3339
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2
from steersman.version import VERSION
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_storage.backup.contents import ancestry, catalog, images, layers
from steersman_storage.backup.contents.catalog import Manifest, Omission
from steersman_storage.backup.contents.holders import read_trash
from steersman_storage.backup.contents.selection import select_volumes
from steersman_storage.backup.repository import room
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.saving import clusterstate, finishing, incremental, monitoring
from steersman_storage.backup.saving.hooks import BUDGET_S
from steersman_storage.backup.saving.volumesaving import Mode, VolumeSaver
from steersman_storage.volumes.transfer import Progress


class _State(NamedTuple):
    """What a backup has read of the control plane. `files` are for `cluster.tar`."""

    files: dict[str, bytes]
    objects: Sequence[Document]
    claims: monitoring.BoundClaims
    cluster_id: str


@dataclass(slots=True)
class Creator:
    """Makes one backup of the cluster `cluster`.

    Attributes:
        max_freeze_s: how long a volume's writes may wait.
        drill_namespace: save no images and only this namespace's volumes, and do not count as a backup for monitoring.
        hook_budget_s: how long the hooks of one namespace may take together.
        is_scheduled: the caller has opened the repository, and verifies the backup.
        has_passed_check: after `run`, whether the repository with the new backup has passed `restic check`.
    """

    client: AsyncClient
    registry: ClusterRegistry
    restic: Restic
    cluster: str
    progress: Progress
    max_freeze_s: int
    drill_namespace: str = ""
    hook_budget_s: float = BUDGET_S
    is_scheduled: bool = False
    mode: Mode = Mode.INCREMENTAL
    has_passed_check: bool = field(default=False, init=False)

    async def run(self) -> tuple[Manifest, int]:
        """Returns the manifest, and the bytes that were new to the repository. Raises ApiError, BackupError."""
        self.restic = await room.guarded(self.client, self.restic)
        now = SystemClock().now()
        backup_id = f"{now.strftime(catalog.ID_TIME)}-{SystemEntropy().token(4)}"
        manifest = Manifest(backup_id, self.cluster, rfc3339(now), VERSION)
        keys = await self._read_keys()  # first, so that a user who may not make backups creates no repository
        stored = await self._open_repository()

        state = await self._read_state(manifest)
        await self._save_images(manifest)
        has_all_else = not manifest.failed
        layer_snapshots = await self._save_volumes(manifest, state, stored, now)

        self.progress.begin("finishing the backup")
        last, self.has_passed_check = await asyncio.to_thread(
            finishing.finish,
            self.restic,
            manifest,
            keys | state.files,
            self.progress,
            stored=stored,
            layer_snapshots=layer_snapshots,
            lacks_only_volumes=has_all_else and manifest.is_partial,
            is_verified_next=self.is_scheduled,
        )
        await self._report(manifest, state.claims)
        return manifest, sum(part.added for part in (*manifest.parts, last))

    async def _read_keys(self) -> dict[str, bytes]:
        keys = await self.client.transport.unary("Cluster", "ExportKeys", cluster_pb2.ExportKeysRequest())
        return {f"{catalog.PKI}/{name}": keys.files[name] for name in sorted(keys.files)}

    async def _open_repository(self) -> list[Document]:
        """Return the snapshots of its backups and layers."""
        if not self.is_scheduled and await asyncio.to_thread(self.restic.create_if_missing):
            self.progress.begin(f"created a new repository at {self.restic.display_name}")
            await monitoring.warn_of_lost_repository(self.client, self.restic, self.progress.warn)
            return []
        return await asyncio.to_thread(self.restic.locked_snapshots, catalog.TAG, layers.TAG)

    async def _read_state(self, manifest: Manifest) -> _State:
        self.progress.begin("saving the cluster's state")
        await ancestry.announce(self.client, manifest.id, self.drill_namespace, self.progress.warn)
        files = {}
        members = await self.client.members()
        if members.etcd:
            manifest.skipped.append(Omission("the control plane's state", "it is in etcd: use `etcdctl snapshot save`"))
        else:
            files[catalog.STATE] = await clusterstate.read_snapshot(self.client)
        objects = await clusterstate.read_objects(self.client)
        manifest.failed += objects.failed
        manifest.cluster_uid = catalog.cluster_uid(objects.documents)
        claims = monitoring.BoundClaims(objects.documents)
        files[catalog.OBJECTS] = msgspec.json.encode(objects.documents)
        with suppress(ApiError):  # pruning then takes trashed data for deleted, and keeps it for that period
            manifest.trash = await read_trash(self.client)
        return _State(files, objects.documents, claims, members.cluster_id)

    async def _save_images(self, manifest: Manifest) -> None:
        if self.drill_namespace:
            return
        try:
            await asyncio.to_thread(images.save, self.registry, self.restic, manifest, self.progress)
        except ApiError as error:
            manifest.failed.append(Omission(images.ALL, error.message))

    async def _save_volumes(
        self, manifest: Manifest, state: _State, stored: Sequence[Document], now: dt.datetime
    ) -> set[str]:
        """Return the snapshots of the layers that the saved volumes need."""
        selection = select_volumes(state.objects, self.drill_namespace)
        manifest.skipped += selection.skipped
        manifest.failed += selection.failed
        writer = incremental.VolumeWriter(self.restic, stored, manifest, self.progress)
        saver = VolumeSaver(
            self.client,
            manifest,
            incremental.Parents(self.restic, stored, manifest, now),
            writer,
            self.progress,
            cluster_id=state.cluster_id,
            mode=self.mode,
            max_freeze_s=self.max_freeze_s,
            hook_budget_s=self.hook_budget_s,
        )
        await saver.save(selection.groups, state.claims.accepts_live_copy)
        manifest.volumes = [state.claims.with_earlier_tear(volume) for volume in manifest.volumes]
        return writer.needed_snapshots

    async def _report(self, manifest: Manifest, claims: monitoring.BoundClaims) -> None:
        await claims.mark_live_copies(self.client, manifest.volumes, self.progress.warn)
        if not manifest.is_partial and not self.drill_namespace:
            await monitoring.record(self.client, self.restic, manifest, self.progress.warn)
