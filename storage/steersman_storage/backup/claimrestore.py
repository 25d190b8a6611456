"""Restores the data of one volume or claim.

A new claim names a PersistentVolume that is created only when the data is on the node, so no pod can start on an empty
volume. The claim has the annotation `RESTORING` until it is bound, and a repeated restore continues with the same volume.

Claims that are overwritten or recovered together are held meanwhile (`switching`).

A claim that is restored under another name has none of the original's labels, annotations and owners, so the original's
tools neither use nor delete it. To overwrite a claim on another node, its current data is moved there first, so that it
ends in the trash. If it cannot be moved, it stays behind as an orphan.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, closing, suppress
from dataclasses import dataclass, field, replace
from typing import Final

from steersman import quantity
from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman.v1.streams_pb2 import VolumeEnd
from steersman_common.notfound import or_none
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import classes, failover, local, trash
from steersman_common.volumes.data import (
    DATA_ID,
    RESTORING,
    SWAPPING,
    State,
    belongs_to,
    data_id,
    is_provisioned,
    swapping_message,
    unfinished_restore_advice,
    volume_state,
)
from steersman_common.volumes.lineage import LINEAGE, Ancestry
from steersman_common.volumes.listing import MISSING, ORPHANED, Volume, compare
from steersman_storage.backup import ancestry, comparison, livecopies, salvagedclaims, switching
from steersman_storage.backup.catalog import Backup, DamagedError, SavedVolume
from steersman_storage.backup.destinations import Destinations, Request
from steersman_storage.backup.restic import BackupError
from steersman_storage.backup.salvagedclaims import SalvagedCopy
from steersman_storage.backup.selection import claim_key, label
from steersman_storage.volumes import datacheck, moving, orphaned, placement, rehoming, transfer, usage
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import DataExistsError, Progress

TRASH_WAIT_S: Final = 10.0  # how long replaced data may take to appear in the trash
RESTORED_TO: Final = (
    "steersman.io/restored-to"  # annotation of a volume: the other node to which a restore sends its data
)


class OtherDataError(DataExistsError):
    """The volume has data that does not descend from the saved data, as after a reinstallation."""


class ChangedDataError(DataExistsError):
    """The volume has the saved data with later changes."""


@dataclass(slots=True)
class VolumeRestorer:
    """Restores volumes of one backup. Its methods return the node, and raise ApiError, BackupError or VolumeError.

    Attributes:
        target: the node to restore on. "": the volume's own node, or one on which its pods can run.
        keep_changes: whether the saved data counts as present if it has changed since.
        lost_node: the node that the volumes leave in a recovery, even if it returns. The caller holds their claims. An
            orphan at a volume's new place is then kept under a new name, instead of being an error.
        salvages: whether a damaged copy is used for the files that it still has.
        salvaged: what is left of the one copy that this restorer is for, if it salvages.
    """

    client: AsyncClient
    backup: Backup
    progress: Progress
    target: str = ""
    overwrite: bool = False
    keep_changes: bool = False
    lost_node: str = ""
    salvages: bool = False
    salvaged: SalvagedCopy | None = None
    destinations: Destinations = field(default_factory=Destinations)
    _commits: dict[str, tuple[SavedVolume, Document, transfer.Commit]] = field(
        default_factory=dict
    )  # by PersistentVolume
    _swaps: dict[str, asyncio.Future[VolumeEnd]] = field(default_factory=dict)  # by PersistentVolume

    async def _destination(self, request: Request) -> Node:
        objects, warn = self.backup.objects, self.progress.warn
        return await self.destinations.choose(self.client, request, objects, self.target or None, warn)

    async def _node_for(self, saved: SavedVolume, claim: Document) -> Node:
        """Choose the node for a claim's new volume. A second claim need not wait for the original's node."""
        nodes = {node.name: node for node in (await self.client.list(Node)).items}
        if saved.node in nodes and not self.target and claim_key(claim) == saved.claim:
            placement.ready_node(nodes, saved.node)
        settings, _ = await self._settings(saved, claim)
        request = Request(
            claim_key(claim), saved.claim, saved.node, is_shared=settings.is_shared, needs_btrfs=settings.is_replicated
        )
        return await self._destination(request)

    async def _node_of(self, saved: SavedVolume, volume: Volume, nodes: Mapping[str, Node]) -> Node:
        """Choose the node for an existing volume. It stays on its node, unless that is gone or the user names another."""
        if self.lost_node or (volume.node in nodes and self.target in ("", volume.node)):
            return placement.ready_node(nodes, self.target or volume.node)
        request = Request(
            volume.claim if volume.phase == "Bound" else volume.name,
            saved.claim,
            volume.node,
            attempted=annotations_of(volume.document).get(RESTORED_TO),
            is_shared=not volume.node,
            needs_btrfs=placement.has_replicated([volume.document]),
        )
        return await self._destination(request)

    async def _send(
        self, saved: SavedVolume, volume: Document, node: Node, *, is_own_copy: bool = False, moves: bool = False
    ) -> str:
        """Send the saved data to a node, and return the volume's layout there.

        `is_own_copy` means that any data at the destination was left by an earlier run of this restore.
        """
        if swap := self._swaps.get(volume["metadata"]["name"]):
            result = await asyncio.shield(swap)
            if self.lost_node:  # until now, the node could have returned with its own data
                await livecopies.hold(self.client, volume, saved)
        else:
            async with self._stage(saved, volume, node, is_own_copy=is_own_copy, moves=moves) as commit:
                result = await self._commit(saved, volume, commit)
        if not (self.salvaged and self.salvaged.salvage.losses):
            await salvagedclaims.follow_copy(self.client, volume, self.backup, saved, self.progress.warn)
        if result.replaced and not await self._has_no_trash(volume):
            await self._report_replaced(volume, result.replaced)
        return result.layout

    async def _commit(self, saved: SavedVolume, volume: Document, commit: transfer.Commit) -> VolumeEnd:
        if self.overwrite:  # until now, a failure would have left the claim its own data
            await livecopies.hold(self.client, volume, saved)
        return await commit()

    def _read(self, saved: SavedVolume) -> Generator[bytes, None, None]:
        return self.salvaged.salvage.read() if self.salvaged else self.backup.read(saved.part)

    async def _has_no_trash(self, volume: Document) -> bool:
        with suppress(ApiError):  # a restore needs no access to the trash's settings
            return not await trash.period_of_replaced(self.client, PersistentVolume.from_dict(volume))
        return False

    async def _report_replaced(self, volume: Document, name: str) -> None:
        claim = volume["spec"].get("claimRef", {})
        subject = f"the previous data of {claim.get('name', volume['metadata']['name'])}"
        with suppress(TimeoutError, ApiError):
            async with asyncio.timeout(TRASH_WAIT_S):
                while await or_none(self.client.get(trash.TrashedVolume.PLURAL, name)) is None:
                    await asyncio.sleep(orphaned.POLL_S)
            advice = trash.restore_advice(name, claim.get("name", "replaced"), claim.get("namespace"))
            self.progress.begin(f"{subject} is in the trash. {advice}")
            return
        self.progress.warn(f"{subject} was not found in the trash: look for {name} in `steer volume list`")

    @asynccontextmanager
    async def _stage(
        self, saved: SavedVolume, volume: Document, node: Node, *, is_own_copy: bool = False, moves: bool = False
    ) -> AsyncIterator[transfer.Commit]:
        self._check_mode(saved, volume)
        spare_bytes = saved.part.size if self.overwrite else 0
        if spare_bytes and "uid" in volume["metadata"] and not moves and await self._has_no_trash(volume):
            spare_bytes = 0
            self.progress.warn(
                f"the current data of {volume['metadata']['name']} will be erased, because its trash period is 0"
            )
        if had_no_limit(self.backup.document_of(saved), saved.part.size, volume):
            volume = merge_patch(volume, {"metadata": {"annotations": {local.SIZE: local.WATCHED}}})

        async def archive() -> AsyncGenerator[bytes, None]:
            # A later run may erase unused data at a marked place, so another copy must not be there.
            if moves and (is_own_copy or not await self._will_rename(volume, node.name)):
                await self._mark(volume, node.name)
            # Only now has the node confirmed that the volume has no data.
            if not (self.overwrite or self.lost_node):
                await livecopies.hold(self.client, volume, saved)
            if self.salvaged:
                await self.salvaged.mark(self.client, volume)
            self.progress.begin(f"restoring {label(saved.name, saved.claim)} on {node.name}", saved.part.size)
            chunks = self._read(saved)
            reading = asyncio.ensure_future(asyncio.sleep(0, b""))
            with closing(chunks):
                try:
                    while chunk := await asyncio.shield(
                        reading := asyncio.ensure_future(asyncio.to_thread(next, chunks, b""))
                    ):
                        yield chunk
                finally:
                    await asyncio.gather(reading, return_exceptions=True)  # a running generator cannot be closed

        overwrite = self.overwrite or is_own_copy
        async with (
            aclosing(archive()) as chunks,
            transfer.staged_import(
                self.client,
                node.name,
                volume,
                chunks,
                self.progress,
                overwrite=overwrite,
                spare_bytes=spare_bytes,
                lineage=ancestry.after_restore(saved).text,
                renames_orphan=bool(self.lost_node),
            ) as commit,
        ):
            yield commit

    @asynccontextmanager
    async def prepared(self, targets: Sequence[tuple[SavedVolume, Document]], *, hold: bool) -> AsyncIterator[None]:
        """Check these PersistentVolumes, and unpack their new data. The block calls `swap`, and then restores each.

        With `hold`, no pod starts on their claims until the block calls `switching.release`.
        """
        places = [await self._check(saved, document) for saved, document in targets]
        targets = [(saved, await self._moved(*place)) for (saved, _), place in zip(targets, places, strict=True)]
        async with AsyncExitStack() as stack:
            self._commits = {}
            for saved, document in targets:
                volume, node = await self._check(saved, document)
                moves = volume.node not in ("", node.name)
                is_own_copy = moves and await self._has_own_copy(volume, node.name)
                staging = self._stage(saved, document, node, is_own_copy=is_own_copy, moves=moves)
                self._commits[volume.name] = saved, document, await stack.enter_async_context(staging)
            held = [document for _, document in targets] if hold else []
            async with switching.holding(self.client, held, self.backup.manifest.id):
                for saved, document in targets:
                    await self._check(saved, document)  # a pod may have started meanwhile
                for _, _, commit in self._commits.values():
                    await commit.check()  # a node may have needed the space of its unpacked data
            try:
                yield
            finally:
                await asyncio.gather(*self._swaps.values(), return_exceptions=True)
                self._swaps = {}

    def swap(self) -> None:
        """Start the swaps of all prepared volumes."""
        self._swaps = {name: asyncio.ensure_future(self._commit(*staged)) for name, staged in self._commits.items()}

    async def swapped(self) -> None:
        """Wait until the nodes have swapped all prepared volumes."""
        for swap in self._swaps.values():
            await asyncio.shield(swap)

    async def _moved(self, volume: Volume, node: Node) -> Document:
        """Move data to the node on which it will be overwritten, so that this node puts it into the trash."""
        if self.target and volume.node and volume.status != MISSING:
            try:
                await moving.resume(self.client, [volume.name], "", "", self.progress)
                if volume.node != node.name:
                    await moving.move(self.client, volume, node, self.progress)
            except (ApiError, VolumeError) as error:
                self.progress.warn(f"moving the current data of {volume.claim} to {node.name} did not finish: {error}")
        document: Document = await self.client.get(VOLUMES, volume.name)
        return document

    async def _will_rename(self, volume: Document, node: str) -> bool:
        """Whether a node has accepted a transfer although it has an orphan at the volume's path."""
        if not self.lost_node:
            return False
        place = (str(volumebuilder.path_of(volume)), ORPHANED)
        return any((copy.path, copy.status) == place for copy in (await list_volumes(self.client, node)).volumes)

    async def _mark(self, volume: Document, node: str | None) -> None:
        await self._annotate(volume, {RESTORED_TO: node})

    async def _annotate(self, volume: Document, annotations: Mapping[str, str | None]) -> None:
        await self.client.patch(VOLUMES, volume["metadata"]["name"], {"metadata": {"annotations": annotations}})

    async def _has_own_copy(self, volume: Volume, node: str) -> bool:
        """Whether an interrupted restore left unused data on a node.

        Data that `steer volume move` copied there does not count, because it may be newer than the backup.
        """
        annotations = volume.document["metadata"]["annotations"]
        if annotations.get(RESTORED_TO) != node or local.COPIED_TO in annotations:
            return False
        copies = (await list_volumes(self.client, node)).volumes
        return any((copy.path, copy.status, copy.document.get("uid")) == (volume.path, ORPHANED, "") for copy in copies)

    def _check_mode(self, saved: SavedVolume, target: Document) -> None:
        mode = self.backup.document_of(saved)["spec"]["volumeMode"]
        if mode != target["spec"]["volumeMode"]:
            raise BackupError(f"the saved volume has volumeMode {mode}, unlike the claim")

    def data_id(self, saved: SavedVolume) -> str:
        return data_id(self.backup.document_of(saved))

    async def _check(self, saved: SavedVolume, document: Document) -> tuple[Volume, Node]:
        """Refuse a restore into a PersistentVolume that cannot succeed. Returns the volume and the node to restore on."""
        if not is_provisioned(document):
            name = document["metadata"]["name"]
            raise BackupError(f"{name} was not provisioned by the cluster: restore into a new claim with --into")
        self._check_mode(saved, document)
        node_documents = (await self.client.list("nodes")).items
        nodes = {node.name: node for node in map(Node.from_dict, node_documents)}
        (volume,) = compare([document], node_documents, {})
        if self.lost_node and volume.node != self.lost_node:
            raise VolumeError(switching.MOVED_MEANWHILE)
        if self.lost_node:
            volume = replace(volume, status=MISSING)
        if self.overwrite and _has_data(volume) and volume.name not in self._swaps:
            await usage.check_unused(self.client, volume)
        node = await self._node_of(saved, volume, nodes)
        if local.MOVING_TO in document["metadata"]["annotations"] and node.name == volume.node:
            raise BackupError(local.moving_message(PersistentVolume.from_dict(document)))
        return volume, node

    async def into_volume(self, saved: SavedVolume, document: Document) -> str:
        """Restore into an existing PersistentVolume. Raises a plain DataExistsError if it has the saved data already."""
        metadata = (await datacheck.claim_of(self.client, document) or {}).get("metadata", {})
        if (backup := metadata.get("annotations", {}).get(SWAPPING)) and not (self.overwrite or self.lost_node):
            raise BackupError(swapping_message(metadata["namespace"], metadata["name"], backup))
        try:
            node = await self._fill(saved, document)
        except DataExistsError:
            if data_id(document) != self.data_id(saved):
                raise OtherDataError("it already has data, which does not come from the saved volume") from None
            if not self.keep_changes:
                await self._compare(saved, document)
            raise
        await self._record_id(saved, document)
        await livecopies.end_earlier_hold(self.client, document, saved)
        return node

    async def _compare(self, saved: SavedVolume, document: Document) -> None:
        volume, node = await self._check(saved, document)
        if self.salvaged and self.salvaged.salvage.losses:
            if await self.salvaged.is_in(self.client, document):
                return
            raise ChangedDataError("it already has data")
        self.progress.begin(f"comparing {label(volume.name, volume.claim)} with the backup")
        try:
            await comparison.check_same_files(self.client, volume.node or node.name, document, self._read(saved))
        except (ApiError, VolumeError) as error:
            raise ChangedDataError(f"{error.message}. To keep the current files, add --keep-changes") from None
        if volume.node not in ("", node.name):
            raise ChangedDataError(f"it has the saved data, but on {volume.node}")

    async def _record_id(self, saved: SavedVolume, document: Document) -> None:
        """Record which data a volume has just got."""
        annotations = Ancestry(ancestry.after_restore(saved).versions).annotations
        if data_id(document) != self.data_id(saved):
            annotations[DATA_ID] = self.data_id(saved)
        await self._annotate(document, annotations)

    async def _fill(self, saved: SavedVolume, document: Document) -> str:
        volume, node = await self._check(saved, document)
        name, moves = volume.name, volume.node not in ("", node.name)
        # An earlier run was interrupted after it assigned the volume to the new node.
        if document["metadata"]["annotations"].get(RESTORED_TO) == volume.node:
            await usage.reschedule_pods(self.client, volume, volume.node, self.progress)
            await self._mark(document, None)
        if moves and _has_data(volume) and not self.overwrite:
            if problem := await datacheck.node_problem(self.client, volume):
                raise BackupError(f"{problem}, so it cannot confirm the data. To use the backup, add --overwrite")
            raise DataExistsError(f"the volume already has data on {volume.node}")
        if not moves:
            await self._send(saved, document, node)
            return node.name
        if self.lost_node:
            layout = await self._send(saved, document, node, moves=True)
            await switching.leave_lost_node(self.client, document, node, rehoming.Stored(layout))
            await self._mark(document, None)
            return node.name
        async with rehoming.mounts_blocked(self.client, volume, node.name):
            try:
                is_own_copy = await self._has_own_copy(volume, node.name)
                layout = await self._send(saved, document, node, is_own_copy=is_own_copy, moves=True)
            except DataExistsError as error:
                raise await self._orphan_error(error, node.name, volume.path) from None
            await rehoming.rehome(self.client, volume, node, rehoming.Stored(layout), self.progress)
        await self._mark(document, None)
        if volume.status != MISSING:
            self.progress.warn(f"the previous data of {name} is orphaned on {volume.node}: see `steer volume list`")
        return node.name

    async def _orphan_error(self, error: DataExistsError, node: str, path: str) -> BackupError:
        advice = await moving.advice_for_place(self.client, node, path)
        return BackupError(f"{error}, which is an orphaned copy. {advice}. To move it to the trash, add --overwrite")

    async def _settings(self, saved: SavedVolume, claim: Document) -> tuple[volumebuilder.Settings, str]:
        """Return the settings of a claim's new volume, and why they are not those of its class, or ""."""
        name, storage_class, problem = classes.class_name(claim), None, ""
        try:
            storage_class = await or_none(self.client.get("storageclasses", name)) if name else None
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            problem = f"the class cannot be read ({error.message})"
        if name:
            problem = problem or volumebuilder.class_problem(claim, storage_class)
        try:
            return volumebuilder.settings_for(claim, storage_class, self.backup.document_of(saved)), problem
        except volumebuilder.UnsuitableClassError:
            raise BackupError(
                f"the claim {claim_key(claim)} cannot get a volume of its class {name}: {problem}. Restore into a claim "
                "of another class with --into"
            ) from None

    async def _new_volume(
        self, saved: SavedVolume, claim: Document, name: str, node: Node
    ) -> tuple[Document, list[str]]:
        """Build the PersistentVolume for a claim that gets a saved volume's data. Returns it with warnings."""
        original = self.backup.document_of(saved)
        settings, problem = await self._settings(saved, claim)
        warnings = []
        if problem:
            warnings.append(
                f"the claim {claim_key(claim)} gets a volume like the saved one, and not one of its class "
                f"{classes.class_name(claim)}: {problem}"
            )
        capacity = volumebuilder.restored_capacity(claim, original)
        gains_limit = settings.has_size_limit and not volumebuilder.settings_of_volume(original).has_size_limit
        if gains_limit and (enlarged := volumebuilder.enlarged_capacity(capacity, saved.part.size)):
            warnings.append(
                f"the claim {claim_key(claim)} gets {enlarged} instead of {capacity}, so that its data fits"
            )
            capacity = enlarged
        volume = volumebuilder.build_volume(name, volumebuilder.request_of(claim, capacity), settings, node)
        volume["metadata"]["labels"] = original["metadata"].get("labels", {})
        volume["metadata"]["annotations"][DATA_ID] = self.data_id(saved)
        volume["metadata"]["annotations"][LINEAGE] = ancestry.after_restore(saved).text
        if fingerprint := annotations_of(original).get(local.FINGERPRINT):
            volume["metadata"]["annotations"][local.FINGERPRINT] = fingerprint
        return volume, warnings

    async def reservation(self, saved: SavedVolume, claim: Document) -> Document:
        """The merge patch that makes an unbound claim wait for a saved volume's data. It cannot be taken back."""
        await self._node_for(saved, claim)  # fail before a claim is created or changed
        return {
            "metadata": {"annotations": {RESTORING: self.backup.manifest.id, SWAPPING: None}},
            "spec": {"volumeName": _new_name()},
        }

    async def into_claim(self, saved: SavedVolume, namespace: str, name: str) -> str:
        """Restore into an existing claim. Raises DataExistsError."""
        claim = await self.client.get(CLAIMS, name, namespace)
        self._check_mode(saved, claim)
        if not claim["spec"].get("volumeName"):
            node_to_try = await self._node_for(saved, claim)
            trial, _ = await self._new_volume(saved, claim, _new_name(), node_to_try)
            await transfer.check_destination(self.client, node_to_try.name, trial)
            claim = await self.client.patch(CLAIMS, name, await self.reservation(saved, claim), namespace)
        volume_name, awaited = claim["spec"]["volumeName"], claim["metadata"].get("annotations", {}).get(RESTORING)
        volume = await or_none(self.client.get(VOLUMES, volume_name))
        if volume is None:
            is_waiting = bool(awaited) and claim["status"]["phase"] == "Pending"
            try:
                node = await self._create_volume(saved, claim, is_own_copy=is_waiting)
            except BaseException as error:
                advice = (
                    f"the claim {namespace}/{name} stays Pending, so that no pod starts without its data. To finish "
                    f"the restore, {unfinished_restore_advice(namespace, name)}"
                )
                if is_waiting and isinstance(error, DamagedError):
                    error.add_note(advice)  # the caller may continue with another copy
                elif is_waiting:
                    self.progress.warn(advice)
                raise
        elif not belongs_to(volume, claim):
            raise BackupError(
                f"the claim {namespace}/{name} is not bound to its volume {volume_name}: delete the claim first"
            )
        else:
            try:
                node = await self.into_volume(saved, volume)
            except DataExistsError as error:
                if awaited != self.backup.manifest.id or isinstance(error, ChangedDataError):
                    raise
                node = volume["metadata"]["annotations"][local.SELECTED_NODE]
                if DATA_ID not in volume["metadata"]["annotations"]:  # an earlier version began this restore
                    await self._record_id(saved, volume)
        await datacheck.verify(self.client, namespace, name, self.data_id(saved))
        if awaited:
            await self.client.patch(CLAIMS, name, {"metadata": {"annotations": {RESTORING: None}}}, namespace)
        return node

    async def _create_volume(self, saved: SavedVolume, claim: Document, *, is_own_copy: bool) -> str:
        name = claim["spec"]["volumeName"]
        if not is_own_copy and await or_none(self.client.get(trash.TrashedVolume.PLURAL, name)) is not None:
            raise BackupError(
                f"the claim names the volume {name}, which is in the trash and may have newer data than the backup: see "
                "`steer volume list`. To use the backup instead, delete the claim and repeat the command"
            )
        node = await self._node_for(saved, claim)
        volume, warnings = await self._new_volume(saved, claim, name, node)
        for warning in warnings:
            self.progress.warn(warning)
        await self.client.create(volume, dry_run=True)
        try:
            volume["metadata"]["annotations"][local.LAYOUT] = await self._send(
                saved, volume, node, is_own_copy=is_own_copy
            )
        except DataExistsError as error:
            raise await self._orphan_error(error, node.name, compare([volume], [], {})[0].path) from None
        await livecopies.end_earlier_hold(self.client, volume, saved)
        await self.client.create(volume)
        return node.name


def _new_name() -> str:
    return f"pvc-{SystemEntropy().uid()}"


def _has_data(volume: Volume) -> bool:
    return volume.status != MISSING and volume_state(volume.document) != State.EMPTY


def had_no_limit(saved: Document, archive_bytes: int, target: Document) -> bool:
    """Whether a saved directory may hold more than its size, although it lacks the annotation that allows that.

    Earlier versions dropped that annotation when they adopted or cloned a volume, and the first had no limits at all.
    """
    annotations = annotations_of(saved)
    if annotations.get(local.LAYOUT) == local.IMAGE or annotations_of(target).get(local.LAYOUT) == local.IMAGE:
        return False
    if annotations_of(target).get(local.SIZE) == local.RESERVED or failover.REPLICATED in annotations_of(target):
        return False
    capacity = quantity.units(str(target["spec"]["capacity"]["storage"]))
    is_directory = saved["spec"]["volumeMode"] == "Filesystem" and local.SIZE not in annotations
    return is_directory and (local.ADOPTED in annotations or archive_bytes > capacity)
