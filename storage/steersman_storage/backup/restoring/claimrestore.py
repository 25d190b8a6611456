"""Restores the data of one volume or claim: reads the cluster, has `restoreplan` decide, and `restoreexecutor` act.

A new claim names a PersistentVolume that is created only when the data is on the node, so no pod can start on an empty
volume. The claim has the annotation `RESTORING` until it is bound, and a repeated restore continues with the same volume.

Claims that are overwritten or recovered together are held meanwhile (`switching`).

To overwrite a claim on another node, its current data is moved there first, so that it ends in the trash. If it cannot be
moved, it stays behind as an orphan.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import NamedTuple

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman_common.notfound import or_none
from steersman_common.volumes import classes, local, trash
from steersman_common.volumes.data import DATA_ID, RESTORING, SWAPPING, belongs_to, unfinished_restore_advice
from steersman_common.volumes.listing import Volume
from steersman_storage.backup.contents.catalog import DamagedError
from steersman_storage.backup.contents.selection import claim_key, label
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import comparison, newvolumes, restoreplan, switching
from steersman_storage.backup.restoring.destinations import Destinations, Request
from steersman_storage.backup.restoring.newvolumes import ClassLookup
from steersman_storage.backup.restoring.restoreexecutor import Executor
from steersman_storage.backup.restoring.restoreplan import ExistingData, Facts, Plan, RestoreOptions
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.volumes import datacheck, moving, standins, transfer, usage
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import DataExistsError, Progress

Target = tuple[Source, Document]  # a copy, and the PersistentVolume that gets it


class OtherDataError(DataExistsError):
    """The volume has data that does not descend from the saved data, as after a reinstallation."""


class ChangedDataError(DataExistsError):
    """The volume has the saved data with later changes."""


class _Place(NamedTuple):
    """An existing volume, the node that will unpack its copy, and all nodes."""

    volume: Volume
    node: Node
    nodes: Mapping[str, Node]


class ClaimRestorer:
    """Gives volumes and claims their copies. Its methods raise ApiError, BackupError or VolumeError."""

    def __init__(self, client: AsyncClient, progress: Progress, options: RestoreOptions) -> None:
        self._client = client
        self._progress = progress
        self._options = options
        self.destinations = Destinations()
        self.executor = Executor(client, progress)

    # --- existing volumes ---

    async def into_volume(self, source: Source, document: Document) -> str:
        """Restore into a PersistentVolume, and return the node. Raises a plain DataExistsError if it has that data."""
        restoreplan.check_not_swapping(await datacheck.claim_of(self._client, document), self._options)
        place = await self._locate(source, document)
        if restoreplan.has_unfinished_move(place.volume):
            await self.executor.finish_move(place.volume)
        try:
            await self.executor.run(await self._plan(source, place))
        except DataExistsError:
            await self._check_existing_data(source, place)
            raise
        return place.node.name

    @asynccontextmanager
    async def prepared(self, targets: Sequence[Target], *, hold_for: str | None = None) -> AsyncIterator[None]:
        """Unpack the copies of several volumes. The block calls `executor.swap`, and then `into_volume` for each.

        With a backup's ID in `hold_for`, no pod starts on their claims until the block calls `switching.release`.
        """
        # Check all volumes before the first is moved. One refusal names the pods of all of them.
        nodes = (await self._client.list("nodes")).items
        await self._check_unused([await self._volume(source, document, nodes) for source, document in targets])
        places = [await self._locate(source, document) for source, document in targets]
        moved = []
        for (source, _), place in zip(targets, places, strict=True):
            moved.append((source, await self._take_current_data_along(place)))
        async with AsyncExitStack() as stack:
            for source, document in moved:
                plan = await self._plan(source, await self._locate(source, document))
                await stack.enter_async_context(self.executor.prepare(plan))
            held = [document for _, document in moved] if hold_for else []
            async with switching.holding(self._client, held, hold_for or ""):
                for source, document in moved:
                    await self._locate(source, document)  # a pod may have started while the copies were unpacked
                await self.executor.check_prepared()
            yield

    async def _volume(self, source: Source, document: Document, nodes: Sequence[Document]) -> Volume:
        document = await standins.with_state(self._client, document)
        return restoreplan.target_volume(source, document, nodes, self._options)

    async def _check_unused(self, volumes: Sequence[Volume]) -> None:
        replaced = (volume for volume in volumes if restoreplan.must_be_unused(volume, self._options))
        await usage.check_unused(self._client, *(each for each in replaced if not self.executor.has_swapped(each.name)))

    async def _locate(self, source: Source, document: Document) -> _Place:
        """Choose the node for a PersistentVolume's copy, or refuse a restore that cannot succeed."""
        node_documents = (await self._client.list("nodes")).items
        nodes = {node.name: node for node in map(Node.from_dict, node_documents)}
        volume = await self._volume(source, document, node_documents)
        await self._check_unused([volume])
        destination = restoreplan.destination(source, volume, nodes, self._options)
        node = await self._choose_node(source, destination) if isinstance(destination, Request) else destination
        restoreplan.check_not_moving(volume, node)
        return _Place(volume, node, nodes)

    async def _choose_node(self, source: Source, request: Request) -> Node:
        return await self.destinations.choose(
            self._client, request, source.backup.objects, self._options.target, self._progress.warn
        )

    async def _plan(self, source: Source, place: _Place) -> Plan:
        volume, node, nodes = place
        at_destination: Sequence[Volume] = ()
        if restoreplan.is_replaced(volume, node):
            at_destination = (await list_volumes(self._client, node.name)).volumes
        facts = Facts(nodes, await self._has_trash(volume.document), at_destination)
        return restoreplan.for_existing_volume(source, volume, node, facts, self._options)

    async def _has_trash(self, volume: Document) -> bool:
        with suppress(ApiError):  # a restore needs no access to the trash's settings
            return bool(await trash.period_of_replaced(self._client, PersistentVolume.from_dict(volume)))
        return True

    async def _take_current_data_along(self, place: _Place) -> Document:
        """Move data to the node on which it will be overwritten, if needed. Returns the current PersistentVolume."""
        volume, node, _ = place
        if restoreplan.takes_current_data_along(volume, self._options):
            try:
                await moving.resume(self._client, [volume.name], "", "", self._progress)
                if restoreplan.changes_node(volume, node):
                    await moving.move(self._client, volume, node, self._progress)
            except (ApiError, VolumeError) as error:
                self._progress.warn(f"moving the current data of {volume.claim} to {node.name} did not finish: {error}")
        document: Document = await self._client.get(VOLUMES, volume.name)
        return document

    async def _check_existing_data(self, source: Source, place: _Place) -> None:
        """Raise OtherDataError or ChangedDataError, unless a volume's data counts as restored."""
        match restoreplan.judge_existing_data(source, place.volume.document, self._options):
            case ExistingData.OTHER:
                raise OtherDataError("it already has data, which does not come from the saved volume") from None
            case ExistingData.SALVAGED:
                assert source.salvaged is not None
                if not await source.salvaged.is_in(self._client, place.volume.document):
                    raise ChangedDataError("it already has data")
            case ExistingData.COMPARE:
                await self._compare(source, place)

    async def _compare(self, source: Source, place: _Place) -> None:
        volume, node, _ = place
        self._progress.begin(f"comparing {label(volume.name, volume.claim)} with the backup")
        try:
            await comparison.check_same_files(self._client, volume.node or node.name, volume.document, source.read())
        except (ApiError, VolumeError) as error:
            raise ChangedDataError(f"{error.message}. To keep the current files, add --keep-changes") from None
        if restoreplan.changes_node(volume, node):
            raise ChangedDataError(f"it has the saved data, but on {volume.node}")

    # --- claims, which may have no volume yet ---

    async def into_claim(self, source: Source, namespace: str, name: str) -> str:
        """Restore into an existing claim, and return the node. Raises DataExistsError like `into_volume`."""
        claim = await self._client.get(CLAIMS, name, namespace)
        restoreplan.check_volume_mode(source, claim)
        if not claim["spec"].get("volumeName"):
            claim = await self._reserve(source, claim)
        volume = await or_none(self._client.get(VOLUMES, claim["spec"]["volumeName"]))
        if volume is None:
            node = await self._into_claim_without_volume(source, claim)
        else:
            node = await self._into_claim_with_volume(source, claim, volume)
        await datacheck.verify(self._client, namespace, name, source.data_id)
        if RESTORING in annotations_of(claim):
            await self._client.patch(CLAIMS, name, {"metadata": {"annotations": {RESTORING: None}}}, namespace)
        return node

    async def reservation(self, source: Source, claim: Document) -> Document:
        """Return the merge patch that makes an unbound claim wait for a copy. It cannot be taken back."""
        await self._node_for(source, claim, await self._class_of(claim))  # fail before a claim is created or changed
        return {
            "metadata": {"annotations": {RESTORING: source.backup.manifest.id, SWAPPING: None}},
            "spec": {"volumeName": _new_name()},
        }

    async def _reserve(self, source: Source, claim: Document) -> Document:
        """Make the user's unbound claim wait for a copy, once its node has shown that it could store the volume."""
        storage_class = await self._class_of(claim)
        node = await self._node_for(source, claim, storage_class)
        trial = newvolumes.build(source, claim, storage_class, _new_name(), node)
        await transfer.check_destination(self._client, node.name, trial.document)
        metadata = claim["metadata"]
        patch = await self.reservation(source, claim)
        reserved: Document = await self._client.patch(CLAIMS, metadata["name"], patch, metadata["namespace"])
        return reserved

    async def _into_claim_with_volume(self, source: Source, claim: Document, volume: Document) -> str:
        if not belongs_to(volume, claim):
            name = volume["metadata"]["name"]
            raise BackupError(f"the claim {claim_key(claim)} is not bound to its volume {name}: delete the claim first")
        try:
            return await self.into_volume(source, volume)
        except DataExistsError as error:
            is_awaited = annotations_of(claim).get(RESTORING) == source.backup.manifest.id
            if not is_awaited or isinstance(error, ChangedDataError):
                raise
        # An earlier run was interrupted after it had created the volume.
        if DATA_ID not in annotations_of(volume):  # that run was of an earlier version
            await self.executor.record_data(source, volume)
        return annotations_of(volume)[local.SELECTED_NODE]

    async def _into_claim_without_volume(self, source: Source, claim: Document) -> str:
        is_awaited = bool(annotations_of(claim).get(RESTORING)) and claim["status"]["phase"] == "Pending"
        try:
            return await self._create_volume(source, claim, is_awaited=is_awaited)
        except BaseException as error:
            if not is_awaited:
                raise
            next_step = unfinished_restore_advice(claim["metadata"]["namespace"], claim["metadata"]["name"])
            advice = (
                f"the claim {claim_key(claim)} stays Pending, so that no pod starts without its data. To finish the "
                f"restore, {next_step}"
            )
            if isinstance(error, DamagedError):
                error.add_note(advice)  # the caller may continue with another copy
            else:
                self._progress.warn(advice)
            raise

    async def _create_volume(self, source: Source, claim: Document, *, is_awaited: bool) -> str:
        name = claim["spec"]["volumeName"]
        if not is_awaited and await or_none(self._client.get(trash.TrashedVolume.PLURAL, name)) is not None:
            raise BackupError(
                f"the claim names the volume {name}, which is in the trash and may have newer data than the backup: see "
                "`steer volume list`. To use the backup instead, delete the claim and repeat the command"
            )
        storage_class = await self._class_of(claim)
        node = await self._node_for(source, claim, storage_class)
        volume, warnings = newvolumes.build(source, claim, storage_class, name, node)
        for warning in warnings:
            self._progress.warn(warning)
        has_trash = await self._has_trash(volume)
        await self.executor.run(
            restoreplan.for_new_volume(source, volume, node, self._options, is_awaited=is_awaited, has_trash=has_trash)
        )
        return node.name

    async def _class_of(self, claim: Document) -> ClassLookup:
        name = classes.class_name(claim)
        try:
            return ClassLookup(await or_none(self._client.get("storageclasses", name)) if name else None)
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            return ClassLookup(denial=error.message)

    async def _node_for(self, source: Source, claim: Document, storage_class: ClassLookup) -> Node:
        nodes = {node.name: node for node in await self._client.list(Node)}
        request = newvolumes.request(source, claim, storage_class, nodes, self._options.target)
        return await self._choose_node(source, request)


def _new_name() -> str:
    return f"pvc-{SystemEntropy().uid()}"
