"""Stores the manifest of a new backup, and makes sure that the backup is whole.

Nothing locks the repository between two uploads. So a prune can delete a layer that the backup builds on, or take a slow
backup for an abandoned one. The backup's snapshots are therefore looked for before the manifest is stored, and again as
the very last step. A prune in turn looks for the manifest just before it deletes an unfinished backup (`erasure`).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from steersman.document import Document
from steersman_storage.backup import catalog, verification
from steersman_storage.backup.catalog import Manifest, Part
from steersman_storage.backup.damage import SHORT_ID
from steersman_storage.backup.restic import BackupError, Restic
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
    has_passed = verification.check_new_backup(
        restic, manifest.id, progress, is_verified_next=is_verified_next, stored=stored
    )
    _check_not_pruned(restic, manifest.id, {*needed, last.snapshot})
    return Finished(last, has_passed)


def _check_not_pruned(restic: Restic, backup_id: str, needed: Collection[str]) -> None:
    """Compare short IDs, because restic 0.14 reports no other for a new snapshot."""
    if not needed:
        return
    present = {snapshot_id[:SHORT_ID] for snapshot_id in restic.snapshot_ids()}
    if any(snapshot_id[:SHORT_ID] not in present for snapshot_id in needed):
        raise BackupError(f"backup {backup_id} was pruned while it was being made: repeat the command")
