"""Stores the manifest of a new backup, and makes sure that the backup is whole.

Nothing locks the repository between two uploads. So a prune can delete a layer that the backup builds on, or take a slow
backup for an abandoned one. The backup's snapshots are therefore looked for before the manifest is stored, and again as
the very last step. A prune in turn looks for the manifest just before it deletes an unfinished backup (`erasure`).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from steersman.document import Document
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import DAMAGED, Manifest, Part
from steersman_storage.backup.repository.damage import SHORT_ID
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.verifying import verification
from steersman_storage.volumes.transfer import Progress


class Finished(NamedTuple):
    """A backup's `cluster.tar`, and whether the repository has passed `restic check` since that was stored."""

    part: Part
    has_passed_check: bool


def finish(
    restic: Restic,
    manifest: Manifest,
    files: Mapping[str, bytes],
    progress: Progress,
    *,
    stored: Sequence[Document],
    layer_snapshots: Collection[str],
    lacks_only_volumes: bool = False,
    is_verified_next: bool = False,
) -> Finished:
    """`stored` has the repository's snapshots at the start of the backup. Raises BackupError."""
    needed = {*layer_snapshots, *(part.snapshot for part in manifest.parts)}
    _check_not_pruned(restic, manifest.id, needed)
    last = catalog.finish(restic, manifest, files, progress, lacks_only_volumes=lacks_only_volumes, stored=stored)
    # restic does not store data again that its index lists, so a new backup can inherit the damage of older ones. A
    # schedule finds that by itself, and would otherwise read every new backup for as long as it keeps a damaged one.
    may_inherit_damage = any(backup.status == DAMAGED for backup in catalog.summaries(stored))
    if may_inherit_damage and not is_verified_next:
        has_passed = _read_back(restic, manifest.id, progress)
    else:
        has_passed = _passes_check(restic, progress) or _read_back(restic, manifest.id, progress)
    _check_not_pruned(restic, manifest.id, {*needed, last.snapshot})
    return Finished(last, has_passed)


def _passes_check(restic: Restic, progress: Progress) -> bool:
    progress.begin("checking the repository")
    try:
        return not restic.check().is_damaged
    except BackupError:  # reading the backup back reports it
        return False


def _read_back(restic: Restic, backup_id: str, progress: Progress) -> bool:
    """Raise BackupError if a new backup is unreadable. Returns whether the repository has passed its check."""
    result = verification.verify(restic, backup_id, progress)
    if result.damaged or result.unread:
        raise BackupError(f"backup {backup_id} was stored, but cannot be read back: {verification.describe(result)}")
    for problem in result.repository:
        progress.warn(f"backup {backup_id} is intact, but {problem.what} failed its check: {problem.reason}")
    return not result.repository


def _check_not_pruned(restic: Restic, backup_id: str, needed: Collection[str]) -> None:
    """Compare short IDs, because restic 0.14 reports no other for a new snapshot."""
    if not needed:
        return
    present = {snapshot_id[:SHORT_ID] for snapshot_id in restic.snapshot_ids()}
    if any(snapshot_id[:SHORT_ID] not in present for snapshot_id in needed):
        raise BackupError(f"backup {backup_id} was pruned while it was being made: repeat the command")
