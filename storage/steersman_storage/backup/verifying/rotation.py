"""Verifies a scheduled backup by reading the repository's new pack files, and the others in turns (`turns`).

This works on restic's pack files, so it does not depend on how volumes are archived. A pack file is new until the
`ledger` lists it. That includes those of interrupted and manual backups, which a later backup may reuse, and those into
which a prune has moved data, which could otherwise change their turn again and again without being read.

restic cannot check a list of pack files. So a new one is downloaded and compared with its ID, which is its checksum. If
that fails, `restic check` reads its turn and decides, because the file may be an unused leftover.

If a restore or `steer backup verify` has found damage since the last run, the ledger was wrong, and everything is read.

Pack files belong to no backup in particular, so the turns also cover other clusters' backups, and data that a user has
stored with restic. A scheduled run that cannot store its backup verifies nothing.
"""

from __future__ import annotations

import datetime as dt
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import DAMAGED, Omission
from steersman_storage.backup.contents.expiry import MAX_CLOCK_SKEW
from steersman_storage.backup.repository import damage
from steersman_storage.backup.repository.restic import BackupError, Restic, ResticError
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.backup.verifying import ledger, turns, verification
from steersman_storage.backup.verifying.ledger import Ledger
from steersman_storage.backup.verifying.turns import TURNS
from steersman_storage.backup.verifying.verification import REPOSITORY, Verification
from steersman_storage.volumes.transfer import Progress

ID_LENGTH: Final = 16  # of a pack file's ID in the ledger
# Each download of a new pack file can start restic. So a turn with this many new files for each old one is read whole.
BULK_RATIO: Final = 10
MAX_SINGLE_CHECK: Final = (
    1000  # pack files. A larger repository is read turn by turn, so a stopped run keeps its progress
)


@dataclass
class _Reader:
    """Reads pack files, and notes them in `record`. Its methods raise BackupError."""

    restic: Restic
    record: Ledger
    now: dt.datetime
    progress: Progress
    _packs: dict[int, list[str]] = field(default_factory=lambda: defaultdict(list))  # by turn

    def run(self, following_run: dt.datetime) -> None:
        packs = self.restic.packs()
        self.record.packs &= {pack[:ID_LENGTH] for pack in packs}
        for pack in packs:
            self._packs[turns.turn_of(pack)].append(pack)
        due = turns.due(self.record.turns, self.now, following_run)
        if len(due) == TURNS and len(packs) <= MAX_SINGLE_CHECK:
            self.progress.begin("reading all data")
            self._check("--read-data", due)
            return
        for turn in range(1, TURNS + 1):
            if turn not in due and not self._read_new(turn):
                due.append(turn)
        for turn in due:
            self.progress.begin(f"reading part {turn} of {TURNS} of the repository")
            self._check(f"--read-data-subset={turn}/{TURNS}", [turn])

    def _read_new(self, turn: int) -> bool:
        """Read a turn's new pack files. Returns False if the whole turn must be read instead."""
        new = [pack for pack in self._packs[turn] if pack[:ID_LENGTH] not in self.record.packs]
        if len(new) >= BULK_RATIO * max(1, len(self._packs[turn]) - len(new)):
            return False
        for pack in new:
            self.progress.begin("reading new data")
            if not self.restic.pack_matches_id(pack):
                return False
            self.record.packs.add(pack[:ID_LENGTH])
        return True

    def _check(self, flag: str, read_turns: Sequence[int]) -> None:
        for turn in read_turns:
            self.record.turns.pop(turn, None)  # a turn that fails stays due
        output = self.restic.run("check", "--no-lock", flag)
        for turn in read_turns:
            self.record.turns[turn] = self.now
            # restic skips the files that its index lacks, and does not name them. A running backup may index them later.
            if not damage.has_unindexed_packs(output):
                self.record.packs.update(pack[:ID_LENGTH] for pack in self._packs[turn])


def verify(
    restic: Restic,
    backup_id: str,
    now: dt.datetime,
    following_run: dt.datetime,
    progress: Progress,
    *,
    has_passed_check: bool = False,
) -> Verification:
    """Verify a new backup, and the part of the repository that is due. Raises BackupError.

    If the result has no problems, all data of all backups exists, and has been read within `turns.MAX_AGE`.
    With `has_passed_check`, the repository's structure has been checked since the backup was stored.
    """
    stored = restic.snapshots()
    record = ledger.load(restic, stored)  # at once, because a prune may delete it
    _, backups = catalog.inventory(restic.unscoped, stored)
    damaged = {backup.id for backup in backups if backup.status == DAMAGED}
    progress.begin("checking the repository")
    problems = [] if has_passed_check else verification.check_repository(restic)
    # Recording damage changes the IDs of snapshots.
    snapshots = restic.snapshots(catalog.TAG) if problems else restic.select(stored, catalog.TAG)
    if backup_id in damaged:  # only reading all of it can remove that record
        result = verification.read_backup(restic, snapshots, backup_id, progress)
    else:
        result = verification.read_cluster_file(restic, snapshots, backup_id)
    result.repository += problems
    if result.problems:
        return result
    if not damaged <= record.damaged:
        record = Ledger(backups=record.backups)
    record.damaged = damaged
    try:
        _Reader(restic, record, now, progress).run(following_run)
    except ResticError as error:
        if not (corrupt := damage.corrupt_packs(error.messages)):
            raise
        result = _after_corruption(restic, backup_id, corrupt, progress)
        record.damaged |= _damaged(restic)  # this damage is no news to the next run
        return result
    else:
        oldest = min(record.turns.values())
        record.backups = {backup.id: oldest for backup in backups if backup.status != DAMAGED}
        return result
    finally:
        _save(restic, record, now)


def _damaged(restic: Restic) -> set[str]:
    stored = restic.unscoped.snapshots(catalog.TAG)
    return {backup.id for backup in catalog.summaries(stored) if backup.status == DAMAGED}


def _save(restic: Restic, record: Ledger, now: dt.datetime) -> None:
    """Store the ledger, with the later times that `steer backup verify` has recorded. If that fails, it warns."""
    try:
        stored = restic.snapshots()
        for backup_id, time in ledger.load(restic, stored).backups.items():
            if backup_id in record.backups and record.backups[backup_id] < time <= now + MAX_CLOCK_SKEW:
                record.backups[backup_id] = time
        ledger.save(restic, record, stored=stored)
    except BackupError as error:
        restic.warn(f"the verification could not be recorded, so the next backup downloads this data again: {error}")


def _after_corruption(restic: Restic, backup_id: str, corrupt: Sequence[str], progress: Progress) -> Verification:
    """Record which backups are affected, and read the new one in full."""
    damagerecords.record_packs(restic, corrupt)
    result = verification.verify(restic, backup_id, progress)
    problem = (
        f"it has corrupt data files ({len(corrupt)}), such as {corrupt[0]}. `steer backup list` shows which backups are "
        f"damaged. The schedule prunes nothing until you repair the repository: see {damage.MANUAL}"
    )
    result.repository.append(Omission(REPOSITORY, problem))
    return result
