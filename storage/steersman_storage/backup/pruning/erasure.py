"""The only code that deletes from a repository. It asks the gate about each backup itself."""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_common import gate
from steersman_common.gate.pruning import Prune
from steersman_storage.backup.contents import catalog, expiry, layers
from steersman_storage.backup.contents.catalog import tags_of
from steersman_storage.backup.repository.restic import BackupError, NoSpaceError, Restic
from steersman_storage.backup.verifying import ledger
from steersman_storage.volumes.transfer import format_size

FORGET_BATCH: Final = 400  # maximum number of snapshots in one `restic forget` command
FIRST_STEP_BYTES: Final = 32 << 20  # more than one of restic's files
FREED: Final = re.compile(r"total prune: +\d+ blobs / ([\d.]+) (B|[KMGT]iB)")
UNUSED: Final = re.compile(r"unused size after prune: ([\d.]+) (B|[KMGT]iB)")
UNITS: Final = ("B", "KiB", "MiB", "GiB", "TiB")


def erase(
    restic: Restic, restic_snapshots: Sequence[Document], requests: Sequence[Prune], now: dt.datetime
) -> list[str]:
    """Delete backups, and free the space that no backup uses. Returns their IDs.

    `restic_snapshots` are those of the clusters that are pruned. Raises BackupError, and deletes nothing if one is refused.
    """
    for request in requests:
        if refusal := gate.decide(request):
            raise BackupError(f"backup {request.backup} must be kept, because {refusal}. No backup was deleted")
    backup_ids = {request.backup for request in requests}
    doomed = [snapshot for snapshot in restic_snapshots if tags_of(snapshot).get("backup") in backup_ids]
    # Manifests first: if this is interrupted, no listed backup lacks its archives.
    manifests = [snapshot["id"] for snapshot in doomed if "status" in tags_of(snapshot)]
    _forget(restic, manifests)
    deleted = restic.when_unlocked(lambda: _forget_archives(restic, backup_ids))
    if undeleted := sorted((backup_ids - deleted) & {backup.id for backup in catalog.summaries(doomed)}):
        raise BackupError(f"restic could not delete the backups {', '.join(undeleted)}: repeat the command")
    cluster_names = {snapshot["hostname"] for snapshot in restic_snapshots}
    try:
        restic.when_unlocked(lambda: _forget_unneeded(restic, layers.needed_by(doomed), cluster_names, now))
        free_space(restic)  # also if nothing has expired: an interrupted backup or prune leaves unused data
    except BackupError as error:
        if not deleted:
            raise
        raise type(error)(f"these backups were deleted: {', '.join(sorted(deleted))}. But {error}") from None
    return sorted(deleted)


def _forget(restic: Restic, snapshot_ids: Sequence[str]) -> None:
    for start in range(0, len(snapshot_ids), FORGET_BATCH):
        restic.run("forget", *snapshot_ids[start : start + FORGET_BATCH])


def _forget_archives(restic: Restic, backup_ids: set[str]) -> set[str]:
    """Return the backups that are gone. One that has a manifest by now was only slow, and stays. So this never waits."""
    if not backup_ids:
        return set()
    stored = restic.snapshots(catalog.TAG)
    gone = backup_ids - {backup.id for backup in catalog.summaries(stored)}
    archives = [snapshot["id"] for snapshot in stored if tags_of(snapshot).get("backup") in gone]
    for start in range(0, len(archives), FORGET_BATCH):
        restic.run_once("forget", *archives[start : start + FORGET_BATCH])
    return gone


def _forget_unneeded(restic: Restic, released: set[str], cluster_names: Collection[str], now: dt.datetime) -> None:
    """Delete unused layers and earlier ledgers.

    Any backup may need a layer, also one of another schedule, or the one that holds the lock. So this never waits.
    """
    everything = restic.snapshots()
    stored = restic.unscoped.select(everything, catalog.TAG, layers.TAG)
    own = {each["id"] for each in stored if each["hostname"] in cluster_names or layers.id_of(each) in released}
    unneeded = [snapshot_id for snapshot_id in expiry.unneeded_layers(stored, released, now) if snapshot_id in own]
    unneeded += [snapshot["id"] for snapshot in ledger.snapshots(restic, everything)[:-1]]
    for start in range(0, len(unneeded), FORGET_BATCH):
        restic.run_once("forget", *unneeded[start : start + FORGET_BATCH])


class _Pruned(NamedTuple):
    """The bytes that a prune has freed, and the unused bytes that it has left in partly used files."""

    freed: int
    unused: int


def _prune(restic: Restic, max_repack_bytes: int | None) -> _Pruned:
    limit = [] if max_repack_bytes is None else [f"--max-repack-size={max_repack_bytes}"]
    return _reported(restic.run("prune", *limit))


def _reported(output: bytes) -> _Pruned:
    """Read the plan that restic prints before it changes anything."""
    report = output.decode(errors="replace")
    return _Pruned(_size(FREED, report), _size(UNUSED, report))


def _size(pattern: re.Pattern[str], report: str) -> int:
    match = pattern.search(report)
    return int(float(match[1]) * 1024 ** UNITS.index(match[2])) if match else 0


def free_space(restic: Restic) -> None:
    """Free the space of unused data, and say how much. Raises NoSpaceError if the repository is too full for that.

    Repacking a partly used file first needs space for its copy, so that may be limited.
    """
    spare_bytes = None if restic.spare_bytes is None else max(0, restic.spare_bytes())
    if spare_bytes == 0:
        restic.warn(
            f"the disk of {restic.display_name} is nearly full, so only completely unused files are deleted. "
            "Prune again when it has more space"
        )
    try:
        result = _prune(restic, spare_bytes)
    except NoSpaceError as error:
        plan = _reported(error.output)
        unused = _prune_in_steps(restic, spare_bytes)
        result = _Pruned(max(0, plan.freed + plan.unused - unused), unused)
    message = f"freed {format_size(result.freed)}"
    if result.unused:
        message += f", and left {format_size(result.unused)} of unused data in partly used files"
    restic.inform(f"{message}. Data that a remaining backup also has is not freed")


def _prune_in_steps(restic: Restic, spare_bytes: int | None) -> int:
    """Prune a full repository. Each step makes space for the next one. Returns the unused bytes that stay."""
    unused = _prune(restic, 0).unused
    step_bytes = FIRST_STEP_BYTES
    while unused:
        try:
            step = _prune(restic, step_bytes if spare_bytes is None else min(step_bytes, spare_bytes))
        except NoSpaceError:
            _prune(restic, 0)  # deletes the copies that the failed step has left
            raise NoSpaceError(
                f"{restic.display_name} is too full to free the last {format_size(unused)} of unused data, which "
                f"shares files with data that is in use. Add {format_size(2 * FIRST_STEP_BYTES)} of space there, or "
                "delete more backups with a smaller --keep, and prune again. Never delete files inside the repository"
            ) from None
        if step.unused >= unused:
            break
        unused = step.unused
        step_bytes += step.freed
    return unused
