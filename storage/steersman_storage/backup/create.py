"""Makes a backup: the state and keys, then the images, then the volumes.

The state is saved first, so every volume that it names is at least as new as the state. A volume or image that fails
makes the backup partial, and does not stop the others. A failure of the repository stops the backup.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy, rfc3339
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2
from steersman.version import VERSION
from steersman_common.backups import results as backups
from steersman_common.backups import snapshots
from steersman_common.process.scratch import scratch_directory
from steersman_common.volumes.data import State, volume_state
from steersman_storage.backup import ancestry, catalog, images, incremental, room, verification
from steersman_storage.backup.catalog import Manifest, Omission, SavedVolume
from steersman_storage.backup.consistency import Reading, Users, live_reasons
from steersman_storage.backup.holders import read_trash
from steersman_storage.backup.hooks import BUDGET_S, Budget, Hooks
from steersman_storage.backup.layers import Layer
from steersman_storage.backup.restic import BackupError, Restic, ResticError
from steersman_storage.backup.savedcopies import CLUSTER_ID_TAG, lineage_tag
from steersman_storage.backup.selection import (
    NO_DATA_YET,
    Group,
    bound_claim,
    claim_key,
    label,
    of_kind,
    select_volumes,
)
from steersman_storage.images.cluster_registry import ClusterRegistry
from steersman_storage.volumes import transfer
from steersman_storage.volumes.transfer import Progress

PAGE: Final = 500  # objects per request
SMALL_PAGE: Final = 16  # so many of the largest objects fit into a response
MAX_REASON: Final = 300  # characters of a live copy's reason that a claim's annotation holds
NOT_SAVED: Final = (("v1", "Event"), ("events.k8s.io/v1", "Event"), ("storage.steersman.io/v1", "TrashedVolume"))


def _claims_by_volume(objects: Sequence[Document]) -> dict[str, Document]:
    """The bound claims, by the name of their volume."""
    claims = {claim["metadata"]["uid"]: claim for claim in of_kind(objects, "PersistentVolumeClaim")}
    bound = {}
    for volume in of_kind(objects, "PersistentVolume"):
        if claim := claims.get((volume["spec"].get("claimRef") or {}).get("uid")):
            bound[volume["metadata"]["name"]] = claim
    return bound


@dataclass(slots=True)
class Creator:
    """Makes one backup of the cluster `cluster`.

    Attributes:
        max_freeze_s: how long a volume's writes may wait.
        drill_namespace: save no images and only this namespace's volumes, and do not count as a backup for monitoring.
        hook_budget_s: how long the hooks of one namespace may take together.
        is_verified_next: the caller verifies the backup.
        reads_everything: build on no earlier backup.
        is_plain: use only the format that released versions can read, which also reads everything.
    """

    client: AsyncClient
    registry: ClusterRegistry
    restic: Restic
    cluster: str
    progress: Progress
    max_freeze_s: int
    drill_namespace: str = ""
    hook_budget_s: float = BUDGET_S
    is_verified_next: bool = False
    reads_everything: bool = False
    is_plain: bool = False
    _parents: incremental.Parents | None = None
    _cluster_id: str = ""
    _readings: list[Reading] = field(default_factory=list)

    async def run(self) -> tuple[Manifest, int]:
        """Returns the manifest, and the bytes that were new to the repository. Raises ApiError, BackupError."""
        self.restic = await room.guarded(self.client, self.restic)
        now = SystemClock().now()
        manifest = Manifest(
            f"{now.strftime(catalog.ID_TIME)}-{SystemEntropy().token(4)}", self.cluster, rfc3339(now), VERSION
        )
        keys = await self.client.transport.unary("Cluster", "ExportKeys", cluster_pb2.ExportKeysRequest())
        if await asyncio.to_thread(self.restic.ensure_repository):
            self.progress.begin(f"created a new repository at {self.restic.display_name}")
            await self._warn_of_lost_repository()
        self.progress.begin("saving the cluster's state")
        await ancestry.announce(self.client, manifest.id, self.drill_namespace, self.progress.warn)
        files = {f"{catalog.PKI}/{name}": keys.files[name] for name in sorted(keys.files)}
        files |= await self._state(manifest)
        objects = await self._objects(manifest)
        claims = _claims_by_volume(objects)
        # The mark is about the previous backup, so a restored claim must not have it.
        marks = {name: c["metadata"].get("annotations", {}).pop(backups.LIVE_COPY, "") for name, c in claims.items()}
        files[catalog.OBJECTS] = msgspec.json.encode(objects)
        manifest.cluster_uid = catalog.cluster_uid(objects)
        with suppress(ApiError):  # pruning then takes trashed data for deleted, and keeps it for that period
            manifest.trash = await read_trash(self.client)
        if not self.drill_namespace:
            await self._save_images(manifest)
        has_all_else = not manifest.failed
        selection = select_volumes(objects, self.drill_namespace)
        manifest.skipped += selection.skipped
        manifest.failed += selection.failed
        if selection.groups and not (self.is_plain or self.reads_everything):
            self._parents = await asyncio.to_thread(incremental.Parents, self.restic, manifest, now)
        budgets = defaultdict[str, Budget](lambda: Budget(self.hook_budget_s))  # by namespace
        for group in selection.groups:
            await self._save_group(group, manifest, budgets[group.volumes[0].claim.partition("/")[0]])
        manifest.volumes = self._with_consistency(manifest.volumes, claims)
        self.progress.begin("finishing the backup")
        last = await asyncio.to_thread(
            catalog.finish,
            self.restic,
            manifest,
            files,
            self.progress,
            lacks_only_volumes=has_all_else and bool(manifest.failed),
        )
        await asyncio.to_thread(
            verification.check_new_backup,
            self.restic,
            manifest.id,
            self.progress,
            is_verified_next=self.is_verified_next,
        )
        for volume in manifest.volumes:
            if volume.name in claims and bool(volume.live_reason) != bool(marks[volume.name]):
                await self._mark_claim(claims[volume.name], volume.live_reason[:MAX_REASON])
        if not manifest.failed and not self.drill_namespace:
            await self._record(manifest)
        return manifest, sum(part.added for part in (*manifest.parts, last))

    async def _warn_of_lost_repository(self) -> None:
        """Warn if the cluster's last backup went to the directory in which a repository has just been created."""
        with suppress(ApiError):
            record = (await self.client.get("configmaps", backups.RECORD_NAME, backups.RECORD_NAMESPACE)).get(
                "data", {}
            )
            if self.restic.directory and record.get("repository") == self.restic.display_name:
                self.progress.warn(
                    f"backup {record.get('id')} went to {self.restic.display_name}, but there was no repository now. "
                    "If its disk is not mounted, mounting it will hide this backup: mount it, and back up again"
                )

    async def _state(self, manifest: Manifest) -> dict[str, bytes]:
        members = await self.client.members()
        self._cluster_id = members.cluster_id
        if members.etcd:
            manifest.skipped.append(Omission("the control plane's state", "it is in etcd: use `etcdctl snapshot save`"))
            return {}
        with tempfile.TemporaryDirectory(dir=scratch_directory()) as directory:
            path = Path(directory, catalog.STATE)
            floor = await room.floor_for(self.client, path.parent, lower=True)
            try:
                await snapshots.save(self.client.snapshot_parts(), path, floor=floor)
            except snapshots.SnapshotFileError as error:
                raise BackupError(str(error)) from None
            return {catalog.STATE: await asyncio.to_thread(path.read_bytes)}

    async def _objects(self, manifest: Manifest) -> list[Document]:
        """All objects as the API serves them. A namespace is restored from these, without starting a control plane."""
        objects: list[Document] = []
        for kind in await self.client.kinds():
            if (
                kind.stored_as
                or (kind.api_version, kind.kind) in NOT_SAVED
                or not {"list", "create"} <= set(kind.verbs)
            ):
                continue
            try:
                async for item in self._list(f"{kind.api_version}/{kind.kind}"):
                    objects.append({**item, "apiVersion": kind.api_version, "kind": kind.kind})
            except ApiError as error:
                if kind.api_version == "v1":  # without the core kinds, the backup would not know its volumes
                    raise
                manifest.failed.append(Omission(f"the {kind.plural} of {kind.api_version}", error.message))
        return objects

    async def _list(self, kind: str) -> AsyncIterator[Document]:
        token, limit = "", PAGE
        while True:
            try:
                page = await self.client.list(kind, limit=limit, continue_token=token)
            except ApiError as error:
                if error.reason not in ("TooManyRequests", "RequestEntityTooLarge") or limit == SMALL_PAGE:
                    raise
                limit = SMALL_PAGE  # gRPC reports an oversized response with these reasons
                continue
            for item in page.items:
                yield item
            if not (token := page.continue_token):
                return

    async def _save_images(self, manifest: Manifest) -> None:
        try:
            await asyncio.to_thread(images.save, self.registry, self.restic, manifest, self.progress)
        except ApiError as error:
            manifest.failed.append(Omission(images.ALL, error.message))

    async def _save_group(self, group: Group, manifest: Manifest, budget: Budget) -> None:
        hooks = None
        try:
            users = Users(self.client, {bound_claim(volume) for volume in group.volumes} - {""})
            async with users.watching():
                hooks = Hooks(self.client, users.pods, budget)
                try:
                    await self._copy(group, hooks, users, manifest)
                finally:
                    await hooks.after()
        except ResticError:
            raise
        except Exception as error:  # no input of one namespace may stop the backup of the others
            saved = {volume.name for volume in manifest.volumes}
            for volume in (volume for volume in group.volumes if volume.name not in saved):
                subject = label(volume.name, volume.claim)
                if isinstance(error, transfer.NoDataError) and volume_state(volume.document) == State.EMPTY:
                    manifest.skipped.append(Omission(subject, NO_DATA_YET))
                else:
                    manifest.failed.append(Omission(subject, str(error) or repr(error)))
        finally:
            if hooks is not None:
                for warning in hooks.warnings:
                    self.progress.warn(warning)
                manifest.failed += [Omission("a hook", failure) for failure in hooks.errors]

    async def _copy(self, group: Group, hooks: Hooks, users: Users, manifest: Manifest) -> None:
        self.progress.begin(f"copying {', '.join(label(v.name, v.claim) for v in group.volumes)} on {group.node}")
        offered = {volume.name: await self._layers_for(volume.name) for volume in group.volumes}
        known = {name: [file.stamp for layer in own for file in layer.files] for name, own in offered.items()}
        await hooks.before()
        async with transfer.exported(
            self.client,
            group.node,
            [volume.document for volume in group.volumes],
            max_freeze_s=self.max_freeze_s,
            wants_lineage=True,
            known=None if self.is_plain else known,
        ) as export:
            pods = users.pods
            if not export.live_reason:
                await hooks.after()
            for volume in group.volumes:
                subject = label(volume.name, volume.claim)
                reason = export.plain_reasons.get(volume.name)
                self.progress.begin(f"saving all of {subject}, because {reason}" if reason else f"saving {subject}")
                lineage = export.lineage(volume.name)
                if not volume.node:
                    lineage = await ancestry.of_shared_copy(self.client, volume.document, self.progress.warn)
                tags = [f"data={volume.data_id}", lineage_tag(lineage), f"{CLUSTER_ID_TAG}={self._cluster_id}"]
                if volume.claim:
                    tags.append(f"claim={volume.claim}")
                part = await incremental.save(
                    self.restic, manifest, volume.name, export, offered[volume.name], self.progress, tags
                )
                if export.live_reason:
                    await users.catch_up()
                    pods = users.pods
                reading = Reading(
                    volume.name,
                    bound_claim(volume),
                    moment=group.volumes[0].name if volume.node else None,
                    unfrozen=export.live_reason,
                    pods=pods,
                    may_have_changed=export.files_changed or not users.is_complete,
                    failed_hooks=hooks.unprepared,
                )
                self._readings.append(reading)
                manifest.volumes.append(SavedVolume(volume.name, volume.claim, volume.node, part, lineage=lineage))

    async def _layers_for(self, volume: str) -> list[Layer]:
        return await asyncio.to_thread(self._parents.layers_for, f"{volume}.tar") if self._parents else []

    def _with_consistency(self, volumes: Sequence[SavedVolume], claims: Mapping[str, Document]) -> list[SavedVolume]:
        """Mark the live copies. `claims` has the claims by the name of their volume."""
        reasons = live_reasons(self._readings)
        accepting = {name for name, claim in claims.items() if backups.accepts_live_copies(annotations_of(claim))}
        return [
            msgspec.structs.replace(volume, live_reason=reasons[volume.name], live_accepted=volume.name in accepting)
            if volume.name in reasons
            else volume
            for volume in volumes
        ]

    async def _mark_claim(self, claim: Document, live_reason: str) -> None:
        """Record in a claim whether its last copy is live, for `steer why`, `steer doctor` and the alert."""
        metadata = claim["metadata"]
        patch = {"metadata": {"uid": metadata["uid"], "annotations": {backups.LIVE_COPY: live_reason or None}}}
        try:
            await self.client.patch("persistentvolumeclaims", metadata["name"], patch, metadata["namespace"])
        except ApiError as error:
            if error.reason not in ("NotFound", "Conflict"):
                self.progress.warn(
                    f"monitoring will not know whether the copy of claim {claim_key(claim)} is live: {error.message}"
                )

    async def _record(self, manifest: Manifest) -> None:
        """Record the completed backup in a ConfigMap, for monitoring."""
        record = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": backups.RECORD_NAME},
            "data": {
                "id": manifest.id,
                "time": manifest.time,
                "repository": self.restic.display_name,
                "format": str(manifest.format),
            },
        }
        try:
            await self.client.apply([record], namespace=backups.RECORD_NAMESPACE, force=True, check=True)
        except ApiError as error:
            self.progress.warn(f"the backup is complete, but monitoring will not know about it: {error.message}")
