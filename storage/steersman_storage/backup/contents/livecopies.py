"""What follows from a live copy that its claim does not accept: the backup is partial, and a claim that gets it is held.

A database starts from files that do not match each other, and nobody notices the missing rows. So the hold is set before
any pod could use the copy, and a restore that is killed in between leaves the claim held. Only the owner ends the hold,
or a later restore that has put a consistent copy in its place.
"""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_common.backups.results import accepts_live_copies
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD, is_held_for_live_copy
from steersman_storage.backup.contents.catalog import Manifest, Omission, SavedVolume
from steersman_storage.backup.contents.selection import label
from steersman_storage.volumes import datacheck


def defects(manifest: Manifest) -> list[Omission]:
    """Return everything that makes a backup partial."""
    found = list(manifest.failed)
    for volume in manifest.volumes:
        if volume.may_be_torn:
            reason = f"it has only a live copy, whose files may not match each other: {volume.live_reason}"
            found.append(Omission(label(volume.name, volume.claim), reason))
    return found


def needs_hold(saved: SavedVolume, claim: Document) -> bool:
    """Whether a claim that gets this copy is held. Live copies may have been accepted then, or by this claim since."""
    return saved.may_be_torn and not accepts_live_copies(annotations_of(claim))


async def hold(client: AsyncClient, volume: Document, saved: SavedVolume) -> None:
    """Hold a volume's claim, if the copy that it is about to get needs that. Raises ApiError."""
    claim = await datacheck.claim_of(client, volume) if saved.may_be_torn else None
    if claim is not None and needs_hold(saved, claim):
        await datacheck.annotate_claim(client, claim, {HELD: FROM_LIVE_COPY})


async def end_earlier_hold(client: AsyncClient, volume: Document, saved: SavedVolume) -> None:
    """Release a volume's claim, if the copy that it has got has replaced a live one. Raises ApiError."""
    claim = await datacheck.claim_of(client, volume)
    if claim is not None and is_held_for_live_copy(claim) and not needs_hold(saved, claim):
        await datacheck.annotate_claim(client, claim, {HELD: None})
