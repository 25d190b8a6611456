"""What a restore does differently for a claim that gets a damaged copy (`salvage`).

A claim that will lack files gets the annotation `SALVAGED_FROM` before its data arrives, and usually a hold. Its volume
starts a new lineage, so its backups replace neither the damaged backup nor older ones, which have the lost files.

A new claim from `--into` gets the hold only if a pod is waiting for it. Pruning keeps the damaged backup until the
claim or its annotation is gone, and another backup has been made.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document, annotations_of
from steersman_common.volumes.data import HELD, LACKS_FILES, SALVAGED_FROM, is_held_for_lost_files
from steersman_common.volumes.lineage import VERSION_LENGTH
from steersman_storage.backup.contents.catalog import Backup, SavedVolume
from steersman_storage.backup.contents.selection import claim_key, of_kind
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.salvaging.salvage import Salvage
from steersman_storage.volumes import datacheck
from steersman_storage.volumes.transfer import Progress


@dataclass(frozen=True, slots=True)
class SalvagedCopy:
    """A copy whose losses are known. `saved` has the lineage that its new volume gets."""

    salvage: Salvage
    saved: SavedVolume
    backup_id: str
    holds_claim: bool

    async def mark(self, client: AsyncClient, volume: Document) -> None:
        """Say in a volume's claim that it will lack files. Raises ApiError."""
        if self.salvage.losses and (claim := await datacheck.claim_of(client, volume)):
            annotations: dict[str, str | None] = {SALVAGED_FROM: self.backup_id}
            if self.holds_claim:
                annotations[HELD] = LACKS_FILES
            await datacheck.annotate_claim(client, claim, annotations)

    async def is_in(self, client: AsyncClient, volume: Document) -> bool:
        """Whether an earlier run has given a volume its data. Raises ApiError."""
        claim = await datacheck.claim_of(client, volume)
        return claim is not None and annotations_of(claim).get(SALVAGED_FROM) == self.backup_id


class _StoppableProgress:
    """Ends the thread that reports to it, once `stopped` is set."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self.stopped = threading.Event()

    def _check(self) -> None:
        if self.stopped.is_set():
            raise BackupError("the salvage was interrupted")

    def begin(self, step: str, total_bytes: int | None = None) -> None:
        self._check()
        self._progress.begin(step, total_bytes)

    def advance(self, count: int) -> None:
        self._check()
        self._progress.advance(count)

    def warn(self, message: str) -> None:
        self._progress.warn(message)


@asynccontextmanager
async def examined(
    backup: Backup, saved: SavedVolume, progress: Progress, *, holds_claim: bool
) -> AsyncIterator[SalvagedCopy]:
    """Find out what is left of a copy. Its temporary files exist until the block ends. Raises BackupError."""
    stoppable = _StoppableProgress(progress)
    with closing(Salvage(backup, saved.part, stoppable)) as salvage:
        examining = asyncio.ensure_future(asyncio.to_thread(salvage.examine))
        try:
            await asyncio.shield(examining)
        except asyncio.CancelledError:
            stoppable.stopped.set()
            await asyncio.gather(examining, return_exceptions=True)  # it may still write temporary files
            raise
        await asyncio.to_thread(damagerecords.record, backup.restic, salvage.damage)
        if salvage.losses:
            saved = msgspec.structs.replace(saved, lineage=SystemEntropy().token(VERSION_LENGTH))
        yield SalvagedCopy(salvage, saved, backup.manifest.id, holds_claim)


async def follow_copy(
    client: AsyncClient, volume: Document, backup: Backup, saved: SavedVolume, warn: Callable[[str], None]
) -> None:
    """Mark a claim like the copy that it has got, which lacks files if it is of a salvaged claim. Raises ApiError."""
    claim = await datacheck.claim_of(client, volume)
    originals = of_kind(backup.objects, "PersistentVolumeClaim")
    original = next((each for each in originals if claim_key(each) == saved.claim), None)
    damaged_id = annotations_of(original).get(SALVAGED_FROM) if original else None
    if damaged_id:
        warn(
            f"the copy of claim {saved.claim} in backup {backup.manifest.id} lacks files, because that claim had been "
            f"salvaged from the damaged backup {damaged_id}. An older backup may have them"
        )
    if claim is None or annotations_of(claim).get(SALVAGED_FROM) == damaged_id:
        return
    annotations: dict[str, str | None] = {SALVAGED_FROM: damaged_id}
    if original and damaged_id:
        if is_held_for_lost_files(original) and claim_key(claim) == saved.claim:
            annotations[HELD] = LACKS_FILES
    elif is_held_for_lost_files(claim):
        annotations[HELD] = None
    await datacheck.annotate_claim(client, claim, annotations)
