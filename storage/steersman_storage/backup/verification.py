"""Reads backups back, and records in the repository which of their archives are damaged.

`steer backup verify` reads a whole backup. The schedule does so only if `rotation` finds damage.

An archive that could not be read for another reason than damage fails the verification, and changes no record.
Only a verification that reads everything removes a record.
"""

from __future__ import annotations

import tempfile
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_common.backups import snapshots
from steersman_common.process.scratch import scratch_directory
from steersman_common.text.shell import shell_command
from steersman_storage.backup import catalog, layers, ledger
from steersman_storage.backup.catalog import (
    CLUSTER_FILE,
    DAMAGED,
    DAMAGED_TAG,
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


def verify(restic: Restic, name: str, progress: Progress, *, reads_archives: bool = True) -> Verification:
    """Check the repository, read the backup with this ID or the latest, and record its damage. Raises BackupError.

    Without `reads_archives`, only `cluster.tar` is read.
    """
    restic_snapshots = restic.snapshots(catalog.TAG)
    summary = catalog.select(catalog.summaries(restic_snapshots), name)
    result = Verification(summary.id)
    progress.begin("checking the repository")
    if problem := repository_problem(restic):
        result.repository.append(Omission(REPOSITORY, problem))
        restic_snapshots = restic.snapshots(catalog.TAG)  # recording damage changes their IDs
        summary = catalog.select(catalog.summaries(restic_snapshots), summary.id)
    try:
        backup = catalog.open_listed(restic, summary, restic_snapshots)
    except DamagedError as error:
        result.damaged.append(Omission(CLUSTER_FILE, error.reason))
    else:
        result.manifest = backup.manifest
        if reads_archives:
            _read_archives(backup, result, progress)
        _check_state(backup, result)
    files = {entry.what for entry in result.damaged}
    if result.manifest is None or result.unread or not reads_archives:
        record_damage(restic, summary.id, files)
    else:
        _record(restic, summary.id, files, intact_status=result.manifest.status)
    return result


def _read_archives(backup: Backup, result: Verification, progress: Progress) -> None:
    for part in backup.manifest.parts:
        progress.begin(f"reading {part.file}", part.size)
        try:
            for chunk in backup.read(part):
                progress.advance(len(chunk))
        except DamagedError as error:
            result.damaged.append(Omission(part.file, error.reason))
        except BackupError as error:
            result.unread.append(Omission(part.file, str(error)))


def _check_state(backup: Backup, result: Verification) -> None:
    if STATE in backup.files:
        with tempfile.TemporaryDirectory(dir=scratch_directory()) as directory:
            path = Path(directory, STATE)
            path.write_bytes(backup.files[STATE])
            try:
                snapshots.verify(path)
            except snapshots.SnapshotFileError as error:
                result.damaged.append(Omission(STATE, str(error)))


def check_new_backup(restic: Restic, backup_id: str, progress: Progress, *, is_verified_next: bool = False) -> None:
    """Raise BackupError if a new backup is unreadable. It is read back only if the repository shows signs of damage.

    restic does not store data again that its index lists, so a new backup inherits the damage of older ones.
    With `is_verified_next`, an older damaged backup is no such sign, because it may be kept long after the repair.
    """
    progress.begin("checking the repository")
    stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
    has_no_sign = is_verified_next or all(backup.status != DAMAGED for backup in catalog.summaries(stored))
    if has_no_sign and backup_id not in catalog.lacking_layers(stored):
        with suppress(BackupError):  # `verify` reports it
            if not restic.check().is_damaged:
                return
    result = verify(restic, backup_id, progress)
    if result.damaged or result.unread:
        raise BackupError(f"backup {backup_id} was stored, but cannot be read back: {describe(result)}")
    for problem in result.repository:
        progress.warn(f"backup {backup_id} is intact, but {problem.what} failed its check: {problem.reason}")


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
    return f"New backups can refer to the same damaged data until you repair the repository: see {MANUAL}"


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
        command = shell_command("restic -r {} {}", restic.display_name, restic.index_repair_command())
        return (
            f"its index lists data files that are missing or truncated ({len(found.packs)}), so new backups can be "
            f"unreadable too. Run `{command}`, and then make a new backup. See {MANUAL}"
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
    for backup_id in backup_ids:
        record_damage(restic.unscoped, backup_id, catalog.archives_of(affected, backup_id))
    snapshot_ids = [snapshot["id"][:SHORT_ID] for snapshot in broken]
    command = shell_command("restic -r {} forget {}", restic.display_name, snapshot_ids)
    if not backup_ids:
        return f"layers that no backup needs have lost data, which stops pruning. `{command}` deletes them"
    return (
        f"archives of these backups have lost data, which stops pruning: {', '.join(backup_ids)}. Make a new backup, "
        f"which stores that data again if it still exists. If this message stays, `{command}` deletes only the damaged "
        f"archives. See {MANUAL}"
    )


def record_damage(restic: Restic, backup_id: str, files: Iterable[str]) -> None:
    """Record that these archives of a backup are damaged too. If that fails, it warns.

    This needs an exclusive lock, so release any `read_lock` first. The snapshot of `cluster.tar` gets a new ID: an open
    `Backup` stays usable, but a `History` must be read again.
    """
    if damaged := set(files):
        _record(restic, backup_id, damaged, intact_status="")


def _record(restic: Restic, backup_id: str, files: Collection[str], *, intact_status: str) -> None:
    """With `intact_status`, all other archives are known to be intact, and a backup without damage gets that status."""
    try:
        for snapshot in restic.snapshots(f"{catalog.TAG},backup={backup_id}"):
            if "status" in tags_of(snapshot) and (changes := _tag_changes(snapshot, files, intact_status)):
                restic.run("tag", *changes, snapshot["id"])
                if any(each["id"] == snapshot["id"] for each in restic.snapshots(f"{catalog.TAG},backup={backup_id}")):
                    raise BackupError("restic could not change its tags")  # it exits with 0 then
    except BackupError as error:
        restic.warn(
            f"backup {backup_id} could not be marked as {'damaged' if files else 'intact'}, so its status in the list "
            f"is wrong until you verify it again: {error}"
        )


def _tag_changes(snapshot: Document, files: Collection[str], intact_status: str) -> list[str]:
    """The flags for `restic tag`."""
    current = {tag for tag in snapshot["tags"] if tag.startswith(("status=", f"{DAMAGED_TAG}="))}
    wanted = {f"status={DAMAGED if files else intact_status}", *(f"{DAMAGED_TAG}={file}" for file in files)}
    if not intact_status:
        if current == {f"status={DAMAGED}"}:  # an earlier version's record, which stands for all archives
            return []
        wanted |= {tag for tag in current if tag.startswith(f"{DAMAGED_TAG}=")}
    removed = [f"--remove={tag}" for tag in sorted(current - wanted)]
    added = [f"--add={tag}" for tag in sorted(wanted - current)]
    return [*removed, *added]
