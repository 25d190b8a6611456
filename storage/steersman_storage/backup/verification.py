"""Reads backups back, and records in the repository which of their archives are damaged.

`steer backup verify` reads a whole backup. The schedule does so only if `rotation` finds damage.

An archive that could not be read for another reason than damage fails the verification, and changes no record.
Only a verification that reads everything removes a record.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_common.backups import snapshots
from steersman_common.process.scratch import scratch_directory
from steersman_common.text.shell import shell_command
from steersman_storage.backup import catalog, damagerecords, layers, ledger
from steersman_storage.backup.catalog import (
    CLUSTER_FILE,
    DAMAGED,
    STATE,
    Backup,
    DamagedError,
    Manifest,
    Omission,
    tags_of,
)
from steersman_storage.backup.damage import MANUAL, SHORT_ID, Findings
from steersman_storage.backup.restic import BackupError, Restic
from steersman_storage.volumes.transfer import Progress

REPOSITORY: Final = "the repository"  # the subject of problems that may not affect the verified backup


@dataclass(slots=True)
class Verification:
    """The result for one backup.

    Attributes:
        manifest: None if `cluster.tar` is damaged.
        damaged: the archives that are known to be damaged.
        unread: the archives that could not be read for another reason.
        repository: the problem of the repository as a whole, if it has one.
    """

    backup_id: str
    manifest: Manifest | None = None
    damaged: list[Omission] = field(default_factory=list)
    unread: list[Omission] = field(default_factory=list)
    repository: list[Omission] = field(default_factory=list)

    @property
    def problems(self) -> list[Omission]:
        return [*self.repository, *self.damaged, *self.unread]


def verify(
    restic: Restic,
    name: str,
    progress: Progress,
    *,
    reads_archives: bool = True,
    has_passed_check: bool = False,
    stored: Sequence[Document] | None = None,
) -> Verification:
    """Check the repository, read the backup with this ID or the latest, and record its damage. Raises BackupError.

    Without `reads_archives`, only `cluster.tar` is read. With `has_passed_check`, the repository has been checked since
    the backup was stored. `stored` has all snapshots, if they have just been listed.
    """
    restic_snapshots = restic.snapshots(catalog.TAG) if stored is None else restic.select(stored, catalog.TAG)
    summary = catalog.select(catalog.summaries(restic_snapshots), name)
    result = Verification(summary.id)
    progress.begin("checking the repository")
    if not has_passed_check and (problem := repository_problem(restic)):
        result.repository.append(Omission(REPOSITORY, problem))
        restic_snapshots = restic.snapshots(catalog.TAG)  # recording damage changes their IDs
        summary = catalog.select(catalog.summaries(restic_snapshots), summary.id)
    errors: list[DamagedError] = []
    try:
        backup = catalog.open_listed(restic, summary, restic_snapshots)
    except DamagedError as error:
        result.damaged.append(Omission(CLUSTER_FILE, error.reason))
    else:
        result.manifest = backup.manifest
        if reads_archives:
            errors = _read_archives(backup, result, progress)
        _check_state(backup, result)
    errors += [DamagedError(summary.id, entry.what, entry.reason) for entry in result.damaged]
    damagerecords.record(restic, errors)
    if result.manifest is not None and reads_archives and not result.unread:
        damagerecords.record_result(restic, summary.id, {error.file for error in errors}, result.manifest.status)
    return result


def _read_archives(backup: Backup, result: Verification, progress: Progress) -> list[DamagedError]:
    errors = []
    for part in backup.manifest.parts:
        progress.begin(f"reading {part.file}", part.size)
        try:
            for chunk in backup.read(part):
                progress.advance(len(chunk))
        except DamagedError as error:
            result.damaged.append(Omission(part.file, error.reason))
            errors.append(error)
        except BackupError as error:
            result.unread.append(Omission(part.file, str(error)))
    return errors


def _check_state(backup: Backup, result: Verification) -> None:
    if STATE in backup.files:
        with tempfile.TemporaryDirectory(dir=scratch_directory()) as directory:
            path = Path(directory, STATE)
            path.write_bytes(backup.files[STATE])
            try:
                snapshots.verify(path)
            except snapshots.SnapshotFileError as error:
                result.damaged.append(Omission(STATE, str(error)))


def check_new_backup(
    restic: Restic,
    backup_id: str,
    progress: Progress,
    *,
    is_verified_next: bool = False,
    stored: Sequence[Document] | None = None,
) -> bool:
    """Raise BackupError if a new backup is unreadable. Returns whether the repository has passed its check.

    The backup is read back only if the repository shows signs of damage.
    restic does not store data again that its index lists, so a new backup inherits the damage of older ones.
    With `is_verified_next`, an older damaged backup is no such sign, because it may be kept long after the repair.
    """
    progress.begin("checking the repository")
    if stored is None:  # otherwise the caller has listed the earlier backups, and looks for this one's layers itself
        stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
    has_no_sign = is_verified_next or all(backup.status != DAMAGED for backup in catalog.summaries(stored))
    if has_no_sign and backup_id not in catalog.lacking_layers(stored):
        with suppress(BackupError):  # `verify` reports it
            if not restic.check().is_damaged:
                return True
    result = verify(restic, backup_id, progress)
    if result.damaged or result.unread:
        raise BackupError(f"backup {backup_id} was stored, but cannot be read back: {describe(result)}")
    for problem in result.repository:
        progress.warn(f"backup {backup_id} is intact, but {problem.what} failed its check: {problem.reason}")
    return not result.repository


def describe(result: Verification) -> str:
    """The first problem of each kind, and what to do."""
    problems = [f"{entry.what} failed its check: {entry.reason}" for entry in result.repository]
    for entries, verdict in ((result.damaged, "is damaged"), (result.unread, "could not be read")):
        if entries:
            others = f" (and {len(entries) - 1} more archives)" if len(entries) > 1 else ""
            problems.append(f"{entries[0].what}{others} {verdict}: {entries[0].reason}")
    return ". ".join(filter(None, ["; ".join(problems), repair_advice(result)]))


def repair_advice(result: Verification) -> str:
    """What to do about damage that only reading the data shows. Other damage has its advice in `repository`."""
    if not result.damaged or result.repository:
        return ""
    return (
        "New backups can refer to the same damaged data until you repair the repository. Before that, get the files "
        f"that you need with `steer backup restore --salvage`: see {MANUAL}"
    )


def repository_problem(restic: Restic) -> str:
    """Check the repository's structure, which reads no archive. Returns the problem and its repair, or "".

    Archives that the check shows to have lost data are recorded as damaged.
    """
    try:
        found = restic.check()
        if found.is_damaged:  # the check takes no lock, so a running prune can mislead it
            found = restic.check()
        return _repair(restic, found) if found.is_damaged else ""
    except BackupError as error:
        return str(error)


def _repair(restic: Restic, found: Findings) -> str:
    if found.packs:
        damagerecords.record_packs(restic, found.packs)
        command = shell_command("restic -r {} {}", restic.display_name, restic.index_repair_command())
        return (
            f"its index lists data files that are missing or truncated ({len(found.packs)}), so new backups can be "
            f"unreadable too. Salvage the files that you need from damaged backups. Then run `{command}`, and make a "
            f"new backup. See {MANUAL}"
        )
    stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
    broken = [each for each in stored if each["tree"][:SHORT_ID] in found.trees]
    if not broken:
        if records := [each["id"] for each in ledger.snapshots(restic) if each["tree"][:SHORT_ID] in found.trees]:
            command = shell_command("restic -r {} forget {}", restic.display_name, records)
            return f"a record of earlier verifications has lost data. `{command}` deletes it, and no backup"
        return f"snapshots that Steersman did not make have lost data, and `restic check` names them. See {MANUAL}"
    broken_layers = set(map(layers.id_of, broken))
    affected = [*broken, *(each for each in stored if layers.needed_by([each]) & broken_layers)]
    backup_ids = sorted({tags_of(snapshot).get("backup", "") for snapshot in affected} - {""})
    damagerecords.record_snapshots(restic, broken)
    snapshot_ids = [snapshot["id"][:SHORT_ID] for snapshot in broken]
    command = shell_command("restic -r {} forget {}", restic.display_name, snapshot_ids)
    if not backup_ids:
        return f"layers that no backup needs have lost data, which stops pruning. `{command}` deletes them"
    return (
        f"archives of these backups have lost data, which stops pruning: {', '.join(backup_ids)}. Make a new backup, "
        f"which stores that data again if it still exists. If this message stays, salvage the files that you need. Then "
        f"`{command}` deletes only the damaged archives. See {MANUAL}"
    )
