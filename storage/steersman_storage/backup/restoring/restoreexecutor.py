"""Carries out the plans of `restoreplan`, for restores and recoveries alike.

A node first unpacks a copy beside the volume, and swaps it in only when told to. `run` does both for one volume. To change
several volumes together, `prepare` each of them, then `swap` all, and then `run` each plan for the remaining steps.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import VolumeEnd
from steersman_common.notfound import or_none
from steersman_common.volumes import inplace, local, trash
from steersman_common.volumes.data import DATA_ID, data_id
from steersman_common.volumes.lineage import Ancestry
from steersman_common.volumes.listing import MISSING, Volume
from steersman_storage.backup.contents import livecopies
from steersman_storage.backup.contents.selection import label
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import switching
from steersman_storage.backup.restoring.restoreplan import RESTORED_TO, HoldTime, Plan, Route
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.backup.salvaging import salvagedclaims
from steersman_storage.volumes import moving, orphaned, rehoming, transfer, usage
from steersman_storage.volumes.orphaned import VOLUMES
from steersman_storage.volumes.transfer import DataExistsError, Progress

TRASH_WAIT_S: Final = 10.0  # how long replaced data may take to appear in the trash


@dataclass(slots=True)
class _Prepared:
    """A copy that its node has unpacked. `swap` is None until the node has been told to swap it in."""

    plan: Plan
    commit: transfer.Commit
    swap: asyncio.Future[VolumeEnd] | None = None


class Executor:
    """Gives volumes their copies. Its methods raise ApiError, BackupError and VolumeError."""

    def __init__(self, client: AsyncClient, progress: Progress) -> None:
        self._client = client
        self._progress = progress
        self._prepared: dict[str, _Prepared] = {}  # by PersistentVolume

    async def run(self, plan: Plan) -> None:
        """Raises DataExistsError if the volume has data that the plan does not replace."""
        match plan.route:
            case Route.NEW:
                await self._create(plan)
                return
            case Route.IN_PLACE:
                await self._send(plan)
            case Route.MOVE:
                await self._move(plan)
            case Route.RECOVER:
                await self._recover(plan)
        await self.record_data(plan.source, plan.volume.document)
        await livecopies.end_earlier_hold(self._client, plan.volume.document, plan.source.saved)

    async def _create(self, plan: Plan) -> None:
        """Create the PersistentVolume last, so that no pod can start on an empty volume."""
        volume = plan.volume.document
        await self._client.create(volume, dry_run=True)
        layout = await self._send_to_unused_place(plan)
        await livecopies.end_earlier_hold(self._client, volume, plan.source.saved)
        volume["metadata"]["annotations"][local.LAYOUT] = layout
        await self._client.create(volume)

    async def _move(self, plan: Plan) -> None:
        volume = plan.volume
        async with rehoming.mounts_blocked(self._client, volume, plan.node.name):
            layout = await self._send_to_unused_place(plan)
            await rehoming.rehome(self._client, volume, plan.node, rehoming.Stored(layout), self._progress)
        await self._annotate(volume.document, {RESTORED_TO: None})
        if volume.status != MISSING and not inplace.is_stand_in(volume.document):
            self._progress.warn(
                f"the previous data of {volume.name} is orphaned on {volume.node}: see `steer volume list`"
            )

    async def _recover(self, plan: Plan) -> None:
        layout = await self._send(plan)
        await switching.leave_lost_node(self._client, plan.volume.document, plan.node, rehoming.Stored(layout))
        await self._annotate(plan.volume.document, {RESTORED_TO: None})

    async def finish_move(self, volume: Volume) -> None:
        """Take the last steps of a move that was interrupted after the volume had changed its node."""
        await usage.reschedule_pods(self._client, volume, volume.node, self._progress)
        await self._annotate(volume.document, {RESTORED_TO: None})

    async def record_data(self, source: Source, volume: Document) -> None:
        """Record in a PersistentVolume which data it has got."""
        annotations = Ancestry(source.lineage.versions).annotations
        if data_id(volume) != source.data_id:
            annotations[DATA_ID] = source.data_id
        await self._annotate(volume, annotations)

    @asynccontextmanager
    async def prepare(self, plan: Plan) -> AsyncIterator[None]:
        """Have a node unpack a copy. Unless the block calls `swap`, the node discards it at the end."""
        async with self._unpacked(plan) as commit:
            prepared = self._prepared[plan.volume.name] = _Prepared(plan, commit)
            try:
                yield
            finally:
                del self._prepared[plan.volume.name]
                if prepared.swap is not None:  # also after Ctrl-C, so that the volumes change together
                    await asyncio.gather(prepared.swap, return_exceptions=True)

    async def check_prepared(self) -> None:
        """Fail if a node has needed the space of a copy that it had unpacked."""
        for prepared in self._prepared.values():
            await prepared.commit.check()

    def swap(self) -> None:
        """Start the swaps of all prepared volumes."""
        for prepared in self._prepared.values():
            prepared.swap = asyncio.ensure_future(self._swap(prepared.plan, prepared.commit))

    async def swapped(self) -> None:
        """Wait until the nodes have done the swaps that `swap` has started."""
        for prepared in self._prepared.values():
            if prepared.swap is not None:
                await asyncio.shield(prepared.swap)

    def has_swapped(self, volume: str) -> bool:
        """Whether a volume's swap has been started, so that it cannot be refused any more."""
        return self._swap_of(volume) is not None

    def _swap_of(self, volume: str) -> asyncio.Future[VolumeEnd] | None:
        prepared = self._prepared.get(volume)
        return prepared.swap if prepared else None

    async def _send_to_unused_place(self, plan: Plan) -> str:
        """Like `_send`, to a node that does not have the volume. Any data that is in the way there is an orphan."""
        try:
            return await self._send(plan)
        except DataExistsError as error:
            advice = await moving.advice_for_place(self._client, plan.node.name, plan.volume.path)
            raise BackupError(
                f"{error}, which is an orphaned copy. {advice}. To move it to the trash, add --overwrite"
            ) from None

    async def _send(self, plan: Plan) -> str:
        """Put the copy at the volume's path on the plan's node, and return its layout there."""
        source, volume = plan.source, plan.volume.document
        if swap := self._swap_of(plan.volume.name):
            result = await asyncio.shield(swap)
        else:
            async with self._unpacked(plan) as commit:
                result = await self._swap(plan, commit)
        await self._hold_at(HoldTime.AFTER_SWAP, plan)
        if not source.losses:
            await salvagedclaims.follow_copy(self._client, volume, source.backup, source.saved, self._progress.warn)
        if result.replaced and plan.has_trash:
            await self._report_replaced(volume, result.replaced)
        return result.layout

    async def _swap(self, plan: Plan, commit: transfer.Commit) -> VolumeEnd:
        await self._hold_at(HoldTime.BEFORE_SWAP, plan)
        return await commit()

    @asynccontextmanager
    async def _unpacked(self, plan: Plan) -> AsyncIterator[transfer.Commit]:
        for warning in plan.warnings:
            self._progress.warn(warning)
        async with (
            aclosing(self._archive(plan)) as archive,
            transfer.staged_import(
                self._client,
                plan.node.name,
                plan.volume.document,
                archive,
                self._progress,
                overwrite=plan.replaces_data,
                spare_bytes=plan.spare_bytes,
                lineage=plan.source.lineage.text,
                renames_orphan=plan.renames_orphan,
            ) as commit,
        ):
            yield commit

    async def _archive(self, plan: Plan) -> AsyncGenerator[bytes, None]:
        """Yield the copy. This starts only once the node has accepted it, so a refusal leaves no annotation behind."""
        source, volume = plan.source, plan.volume.document
        if plan.marks_destination:
            await self._annotate(volume, {RESTORED_TO: plan.node.name})
        await self._hold_at(HoldTime.BEFORE_TRANSFER, plan)
        if source.salvaged:
            await source.salvaged.mark(self._client, volume)
        subject = label(source.saved.name, source.saved.claim)
        self._progress.begin(f"restoring {subject} on {plan.node.name}", source.saved.part.size)
        async with aclosing(transfer.read_in_thread(source.read())) as chunks:
            async for chunk in chunks:
                yield chunk

    async def _hold_at(self, time: HoldTime, plan: Plan) -> None:
        if plan.hold_time is time:
            await livecopies.hold(self._client, plan.volume.document, plan.source.saved)

    async def _annotate(self, volume: Document, annotations: Mapping[str, str | None]) -> None:
        await self._client.patch(VOLUMES, volume["metadata"]["name"], {"metadata": {"annotations": annotations}})

    async def _report_replaced(self, volume: Document, name: str) -> None:
        claim = volume["spec"].get("claimRef", {})
        subject = f"the previous data of {claim.get('name', volume['metadata']['name'])}"
        with suppress(TimeoutError, ApiError):
            async with asyncio.timeout(TRASH_WAIT_S):
                while await or_none(self._client.get(trash.TrashedVolume.PLURAL, name)) is None:
                    await asyncio.sleep(orphaned.POLL_S)
            advice = trash.restore_advice(name, claim.get("name", "replaced"), claim.get("namespace"))
            self._progress.begin(f"{subject} is in the trash. {advice}")
            return
        self._progress.warn(f"{subject} was not found in the trash: look for {name} in `steer volume list`")
