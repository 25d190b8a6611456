"""Saves the volumes of one backup, group by group (`selection`).

A group's steps come first, if its node needs any. Its hooks then run once, around the copy that makes it consistent.
"""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from steersman.client import AsyncClient
from steersman_common.volumes.data import State, volume_state
from steersman_common.volumes.listing import Volume
from steersman_storage.backup.contents import ancestry
from steersman_storage.backup.contents.catalog import Manifest, Omission, SavedVolume
from steersman_storage.backup.contents.layers import Layer
from steersman_storage.backup.contents.savedcopies import CLUSTER_ID_TAG, lineage_tag
from steersman_storage.backup.contents.selection import NO_DATA_YET, Group, bound_claim, label
from steersman_storage.backup.repository.restic import ResticError
from steersman_storage.backup.saving import incremental
from steersman_storage.backup.saving.consistency import Reading, Users, live_reasons
from steersman_storage.backup.saving.hooks import Budget, Hooks
from steersman_storage.volumes import transfer
from steersman_storage.volumes.transfer import Progress


class Mode(enum.Enum):
    """Which files a backup reads, and how it stores them."""

    INCREMENTAL = enum.auto()  # the changed files, as layers
    FULL = enum.auto()  # all files, as layers


class _Copying(NamedTuple):
    """A group whose pre-backup hooks have run. `offered` has the layers that each volume can build on."""

    group: Group
    offered: Mapping[str, Sequence[Layer]]
    hooks: Hooks
    users: Users


class _LiveError(Exception):
    """Says why a node offers only live copies."""


@dataclass
class VolumeSaver:
    """Adds volumes to `manifest`, or else the reasons why they are missing.

    Attributes:
        max_freeze_s: how long a volume's writes may wait.
        hook_budget_s: how long the hooks of one namespace may take together.
    """

    client: AsyncClient
    manifest: Manifest
    parents: incremental.Parents
    writer: incremental.VolumeWriter
    progress: Progress
    cluster_id: str
    mode: Mode
    max_freeze_s: int
    hook_budget_s: float
    _readings: list[Reading] = field(default_factory=list)

    async def save(self, groups: Sequence[Group], accepts_live_copy: Callable[[str], bool]) -> None:
        """Raises ResticError. `accepts_live_copy` gets a volume's name."""
        budgets: dict[str, Budget] = {}
        for group in groups:
            namespace = group.volumes[0].claim.partition("/")[0]
            budget = budgets.setdefault(namespace, Budget(self.hook_budget_s))
            try:
                await self._save_group(group, budget, accepts_live_copy)
            except ResticError:
                raise
            except Exception as error:  # no input of one namespace may stop the backup of the others
                self._note_unsaved(group, error)
        reasons = live_reasons(self._readings)
        for position, volume in enumerate(self.manifest.volumes):
            if volume.name in reasons:
                self.manifest.volumes[position] = msgspec.structs.replace(
                    volume, live_reason=reasons[volume.name], live_accepted=accepts_live_copy(volume.name)
                )

    def _note_unsaved(self, group: Group, error: Exception) -> None:
        for volume in group.volumes:
            if self.manifest.volume(volume.name) is not None:
                continue
            subject = label(volume.name, volume.claim)
            if isinstance(error, transfer.NoDataError) and volume_state(volume.document) == State.EMPTY:
                self.manifest.skipped.append(Omission(subject, NO_DATA_YET))
            else:
                self.manifest.failed.append(Omission(subject, str(error) or repr(error)))

    async def _save_group(self, group: Group, budget: Budget, accepts_live_copy: Callable[[str], bool]) -> None:
        subjects = ", ".join(label(volume.name, volume.claim) for volume in group.volumes)
        self.progress.begin(f"copying {subjects} on {group.node}")
        offered = await self._layers_to_build_on(group)
        users = Users(self.client, {bound_claim(volume) for volume in group.volumes} - {""})
        async with users.watching():
            hooks = Hooks(self.client, users.pods, budget)
            try:
                await hooks.before()
                await self._copy_group(_Copying(group, offered, hooks, users), accepts_live_copy)
            finally:
                await self._end_hooks(hooks)

    async def _layers_to_build_on(self, group: Group) -> dict[str, list[Layer]]:
        """By volume: the layers of earlier backups, and those of the steps that this stores."""
        offered: dict[str, list[Layer]] = {volume.name: [] for volume in group.volumes}
        if self.mode is Mode.INCREMENTAL:
            for name in offered:
                offered[name] = await asyncio.to_thread(self.parents.layers_for, f"{name}.tar")
        documents = [volume.document for volume in group.volumes]
        return await self.writer.save_steps(self.client, group.node, documents, offered, self.max_freeze_s)

    async def _end_hooks(self, hooks: Hooks) -> None:
        try:
            await hooks.after()
        finally:
            for warning in hooks.warnings:
                self.progress.warn(warning)
            self.manifest.failed += [Omission("a hook", failure) for failure in hooks.errors]

    async def _copy_group(self, copying: _Copying, accepts_live_copy: Callable[[str], bool]) -> None:
        """Without room for a copy, writes wait only while the volumes are read that accept no live copy."""
        volumes = copying.group.volumes
        accepting = [volume for volume in volumes if accepts_live_copy(volume.name)]
        strict = [volume for volume in volumes if volume not in accepting]
        if not accepting:
            await self._copy_or_stop(copying, strict)
        elif not strict:
            await self._copy(copying, accepting)
        else:
            try:
                await self._copy(copying, volumes, refuses_live=True)
            except _LiveError as error:
                await self._copy_or_stop(copying, strict)
                await self._copy(copying, accepting, live_reason=str(error))

    async def _copy_or_stop(self, copying: _Copying, volumes: Sequence[Volume]) -> None:
        """If the writes cannot wait until the end, read the remaining volumes again, as live copies."""
        first = len(self._readings)
        try:
            await self._copy(copying, volumes, may_stop_writes=True)
        except transfer.MomentLostError as error:
            stored = [reading._replace(unfrozen=str(error)) for reading in self._readings[first:]]
            self._readings[first:] = stored  # they do not match the others
            await self._copy(copying, volumes[len(stored) :], live_reason=str(error))

    async def _copy(
        self,
        copying: _Copying,
        volumes: Sequence[Volume],
        *,
        may_stop_writes: bool = False,
        refuses_live: bool = False,
        live_reason: str = "",
    ) -> None:
        """Store some volumes of a group. With `live_reason`, they are not from the moment of the others."""
        group, offered, hooks, users = copying
        async with transfer.exported(
            self.client,
            group.node,
            [volume.document for volume in volumes],
            max_freeze_s=self.max_freeze_s,
            wants_lineage=True,
            known=incremental.stamps_of(offered),
            may_stop_writes=may_stop_writes,
        ) as export:
            if export.live_reason and refuses_live:
                raise _LiveError(export.live_reason)
            live_reason = live_reason or export.live_reason
            pods = users.pods
            if export.stops_writes:  # a hook cannot run in a paused pod
                self.progress.begin(f"writes wait during the backup, because a copy does not fit on {group.node}")
            elif not live_reason:
                await hooks.after()
            for volume in volumes:
                saved = await self._store(volume, export, offered[volume.name])
                if live_reason:
                    await users.catch_up()
                    pods = users.pods
                reading = Reading(
                    volume.name,
                    bound_claim(volume),
                    moment=group.volumes[0].name if volume.node else None,
                    unfrozen=live_reason,
                    pods=pods,
                    may_have_changed=export.files_changed or not users.is_complete,
                    failed_hooks=hooks.unprepared,
                )
                self._readings.append(reading)
                self.manifest.volumes.append(saved)

    async def _store(self, volume: Volume, export: transfer.Export, offered: Sequence[Layer]) -> SavedVolume:
        subject = label(volume.name, volume.claim)
        reason = export.plain_reasons.get(volume.name)
        self.progress.begin(f"saving all of {subject}, because {reason}" if reason else f"saving {subject}")
        lineage = export.lineage(volume.name)
        if not ancestry.has_lineage_on_node(volume):
            lineage = await ancestry.of_new_copy(self.client, volume.document, self.progress.warn)
        tags = [f"data={volume.data_id}", lineage_tag(lineage), f"{CLUSTER_ID_TAG}={self.cluster_id}"]
        if volume.claim:
            tags.append(f"claim={volume.claim}")
        part = await self.writer.save(volume.name, export, offered, tags)
        return SavedVolume(volume.name, volume.claim, volume.node, part, lineage=lineage)
