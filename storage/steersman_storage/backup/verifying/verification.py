"""Reads backups back, and records in the repository which of their archives are damaged.

A verification is made of these steps, from the cheapest to the most expensive:

| Step                | Reads                      | Records                                      |
|---------------------|----------------------------|----------------------------------------------|
| `check_repository`  | the repository's structure | new damage                                   |
| `read_cluster_file` | `cluster.tar`              | new damage                                   |
| `read_backup`       | that, and all archives     | new damage, and removes the outdated records |

`verify` checks the repository and reads the whole backup, for `steer backup verify`. A new backup (`finishing`) and the
schedule (`rotation`) begin with the cheap steps, and read the whole backup only if there is a sign of damage.

An archive that could not be read for another reason than damage fails the verification, and changes no record.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from steersman import snapshots
from steersman.document import Document
from steersman_common.process.scratch import scratch_directory
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import CLUSTER_FILE, STATE, Backup, DamagedError, Manifest, Omission
from steersman_storage.backup.repository.damage import MANUAL
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.verifying import repositorycheck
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


def verify(restic: Restic, name: str, progress: Progress) -> Verification:
    """Check the repository, and read the backup with this ID or the latest. Raises BackupError."""
    stored = restic.snapshots(catalog.TAG)
    backup_id = catalog.select(catalog.summaries(stored), name).id  # first, because the check can take minutes
    progress.begin("checking the repository")
    problems = check_repository(restic)
    if problems:
        stored = restic.snapshots(catalog.TAG)  # recording damage has changed their IDs
    return replace(read_backup(restic, stored, backup_id, progress), repository=problems)


def check_repository(restic: Restic) -> list[Omission]:
    """Return the problem of the repository as a whole, if it has one."""
    problem = repositorycheck.check(restic)
    return [Omission(REPOSITORY, problem)] if problem else []


def read_cluster_file(restic: Restic, stored: Sequence[Document], backup_id: str) -> Verification:
    """Read a backup's manifest and the control plane's state. `stored` has the backups' snapshots. Raises BackupError."""
    result = Verification(backup_id)
    if backup := _open(restic, stored, result):
        _check_state(backup, result)
    damagerecords.record(restic, _damage_of(result))
    return result


def read_backup(restic: Restic, stored: Sequence[Document], backup_id: str, progress: Progress) -> Verification:
    """Like `read_cluster_file`, and also read all archives. Raises BackupError."""
    result = Verification(backup_id)
    backup = _open(restic, stored, result)
    if backup is None:
        damagerecords.record(restic, _damage_of(result))
        return result
    archive_errors = _read_archives(backup, result, progress)  # these also name the layers that other backups share
    _check_state(backup, result)
    errors = [*archive_errors, *_damage_of(result)]
    damagerecords.record(restic, errors)
    if not result.unread:  # so every archive without an error is known to be intact
        damagerecords.record_result(restic, backup_id, {error.file for error in errors}, backup.manifest.status)
    return result


def _open(restic: Restic, stored: Sequence[Document], result: Verification) -> Backup | None:
    """Read `cluster.tar`, and put its manifest or its damage into the result."""
    summary = catalog.select(catalog.summaries(stored), result.backup_id)
    try:
        backup = catalog.open_listed(restic, summary, stored)
    except DamagedError as error:
        result.damaged.append(Omission(CLUSTER_FILE, error.reason))
        return None
    result.manifest = backup.manifest
    return backup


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


def _damage_of(result: Verification) -> list[DamagedError]:
    return [DamagedError(result.backup_id, entry.what, entry.reason) for entry in result.damaged]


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
