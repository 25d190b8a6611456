"""Finds the copies of a dead node's claims in the schedule's repository.

The repository is opened only if a claim needs it. If that fails, those claims are blocked, and the rest is recovered.

The leader stops its own backups during a recovery. A shared lock keeps other prunes from starting. A lock that cannot
be taken does not stop the recovery, because it may be that of a dead leader, or the repository may be read-only.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from typing import Final

from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy
from steersman_common.text.shell import shell_command
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import Backup, DamagedError, SavedVolume
from steersman_storage.backup.contents.choice import (
    Choice,
    backups_of,
    choose,
    choose_together,
    describe,
    restore_command,
    warnings,
)
from steersman_storage.backup.contents.holders import holder_of
from steersman_storage.backup.contents.savedcopies import History, passing_over, saved_volume
from steersman_storage.backup.contents.selection import label
from steersman_storage.backup.noderecovery.survey import Claim
from steersman_storage.backup.repository.restic import BackupError, LockedError, Restic, ResticError
from steersman_storage.backup.salvaging import damagerecords
from steersman_storage.volumes.transfer import Progress

OPEN_TIMEOUT_S: Final = 45.0  # restic itself would retry an unreachable server for 15 minutes
LOCK_ATTEMPTS: Final = 15
RETRY_S: Final = 2.0
READ_ATTEMPTS: Final = 3  # a running prune may delete the files that restic has just listed


@dataclass(slots=True)
class Sources:
    """The backup that a group of claims is recovered from, and its volumes by claim.

    Attributes:
        problems: if there are any, nothing can be restored.
        is_unreadable: whether the repository may well have the data.
        diverged: the claims that do not descend from their volume in the backup.
    """

    backup: Backup | None = None
    volumes: dict[str, SavedVolume] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    is_unreadable: bool = False
    diverged: set[str] = field(default_factory=set)


class Repository:
    """The schedule's repository. Its methods block.

    Args:
        status: None if the cluster has no schedule.
        prepare: returns restic with the schedule's credentials. Raises BackupError.
        locks: holds the repository's lock. None takes no lock.
    """

    def __init__(
        self,
        status: pb.BackupScheduleStatus | None,
        cluster_uid: str,
        prepare: Callable[[], Restic],
        progress: Progress,
        locks: ExitStack | None,
    ) -> None:
        self._status = status
        self._cluster_uid = cluster_uid
        self._prepare = prepare
        self._progress = progress
        self._locks = locks
        self._history: History | None = None
        self._problem = ""
        self._damage: list[DamagedError] = []

    def sources_for(self, claims: Sequence[Claim], node: str, *, named: str, begun: str) -> Sources:
        """Find the data of claims that one backup must have.

        That is the backup that the user has `named`, or else the one with which an interrupted recovery has `begun`.
        """
        if self._status is None:
            return Sources(problems={claim.key: _without_schedule(claim.key, node) for claim in claims})
        holders = [holder_of(claim.volume) for claim in claims]
        attempts = 0
        while True:
            try:
                history = self._read(self._status, holders)
                copies = passing_over(history.copies, self._damage)
                foreign = self._foreign(self._status, history)
                choices = [choose(copies, holder, foreign) for holder in holders]
                return _sources(history, copies, choices, named=named, begun=begun)
            except DamagedError as error:
                self.pass_over(error)
            except BackupError as error:
                self._history = None
                attempts += 1
                if attempts == READ_ATTEMPTS:
                    problem = f"the leader cannot read the backups: {error}"
                    return Sources(problems=dict.fromkeys((claim.key for claim in claims), problem), is_unreadable=True)

    def pass_over(self, error: DamagedError) -> None:
        """Do not choose an archive again that has just turned out to be damaged."""
        self._progress.warn(str(error))
        self._damage.append(error)

    def record_damage(self) -> None:
        """Record the damage that was found. Call this after the lock is released."""
        for error in self._damage:
            if self._history is not None:
                damagerecords.record(self._history.restic, [error])

    def _read(self, status: pb.BackupScheduleStatus, holders: Sequence[Holder]) -> History:
        """Read the scheduled and manual backups, with the lineages of the holders' data."""
        history = self._history or History.read(self._open(status))
        data_ids = {holder.data_id for holder in holders}
        relevant = [entry for entry in history.entries if any(copy.data_id in data_ids for copy in entry.copies)]
        completed = {entry.summary.id: entry for entry in history.with_lineages(relevant)}
        self._history = replace(history, entries=[completed.get(entry.summary.id, entry) for entry in history.entries])
        return self._history

    def _foreign(self, status: pb.BackupScheduleStatus, history: History) -> set[str]:
        """Return the backups of other clusters and schedules. A copy of the cluster has its UID, but another schedule."""
        own = catalog.tags_of({"tags": [status.tag]}).get("schedule")
        of_others = {s["id"] for s in history.snapshots if catalog.tags_of(s).get("schedule", own) != own}
        backups = [entry.summary for entry in history.entries]
        return {each.id for each in backups if each.snapshot in of_others or each.cluster_uid != self._cluster_uid}

    def _open(self, status: pb.BackupScheduleStatus) -> Restic:
        if self._problem:
            raise BackupError(self._problem)
        self._progress.begin(f"reading the backups in {status.schedule.repository}")
        try:
            restic = self._prepare().unscoped
            if restic.directory and not os.path.exists(restic.directory / "config"):  # noqa: PTH110 - never raises
                raise BackupError(f"the repository is missing from {restic.directory}. Mount it on every control host")
            if json.loads(restic.read_config(OPEN_TIMEOUT_S))["id"] != status.repository_id:
                raise BackupError(f"{restic.repository} holds another repository than the schedule's")
        except BackupError as error:
            self._problem = str(error)
            raise
        if self._locks is not None:
            self._lock(restic, self._locks)
            self._locks = None
        return restic

    def _lock(self, restic: Restic, locks: ExitStack) -> None:
        for attempt in range(LOCK_ATTEMPTS):
            try:
                if backups := catalog.summaries(restic.snapshots(catalog.TAG)):
                    locks.enter_context(restic.read_lock(backups[-1].snapshot, catalog.CLUSTER_FILE, OPEN_TIMEOUT_S))
            except LockedError:
                if not attempt:
                    self._progress.begin("waiting for a prune of the repository")
                time.sleep(RETRY_S)
            except ResticError:
                break
            else:
                return
        self._progress.warn("the repository cannot be locked. Do not prune it until the recovery has ended")


def _without_schedule(claim: str, node: str) -> str:
    delete = shell_command("steer delete node {}", node)
    restore = shell_command("steer backup restore --claim {}", claim)
    return (
        "the cluster has no backup schedule, so it knows no repository. If you have a backup, give its repository to "
        "`steer backup schedule set CRON --repo REPOSITORY` and repeat this command. "
        f"Or run `{delete}` if the node is still listed, and `{restore}` with --repo"
    )


def _sources(
    history: History, copies: Sequence[SavedCopy], choices: Sequence[Choice], *, named: str, begun: str
) -> Sources:
    """Pick one backup for all claims. `copies` are all in the repository, and `choices` has one entry for each claim."""
    required = named or begun
    if required:
        picks = [copy for choice in choices if (copy := choice.copy_in(required))]
        problems = _claims_not_in(required, choices, copies, is_named=bool(named))
    else:
        picks = choose_together(choices)
        problems = _claims_without_copy(choices, copies)
        if not picks and not problems:
            problems = dict.fromkeys((choice.holder.claim for choice in choices), _no_common_backup(choices))
    if problems:
        return Sources(problems=problems)
    backup = history.open(picks[0].backup)
    sources = Sources(backup)
    for choice, pick in zip(choices, picks, strict=True):
        sources.volumes[choice.holder.claim] = saved_volume(backup, pick)
        if pick in choice.diverged:
            sources.diverged.add(choice.holder.claim)
        sources.warnings += _warnings_about(pick, choice, copies, named=named, begun=begun)
    if sources.warnings and not required:
        first = choices[0]
        sources.warnings.append(f"to recover claim {first.holder.claim} from another backup, add {_flag(first, 'ID')}")
    return sources


def _claims_not_in(
    backup: str, choices: Sequence[Choice], copies: Sequence[SavedCopy], *, is_named: bool
) -> dict[str, str]:
    problems = {}
    for choice in choices:
        if choice.copy_in(backup) is None:
            problems[choice.holder.claim] = _not_in(backup, choice, copies, is_named=is_named)
    return problems


def _claims_without_copy(choices: Sequence[Choice], copies: Sequence[SavedCopy]) -> dict[str, str]:
    return {choice.holder.claim: _no_copy(choice, copies) for choice in choices if choice.copy is None}


def _warnings_about(
    pick: SavedCopy, choice: Choice, copies: Sequence[SavedCopy], *, named: str, begun: str
) -> Iterator[str]:
    """Warn about the copy that was picked for a claim's group. It need not be the best for the claim alone."""
    claim = choice.holder.claim
    best = choice.copy
    if best is not None and best != pick:
        reason = "as --backup says" if named else "like its pod's other claims"
        yield f"claim {claim} comes from backup {pick.backup}, {reason}. Its own best copy is in {describe(best)}"
    if begun not in ("", pick.backup):
        yield f"claim {claim} will not match its pod's other claims, which are from backup {begun}"
    yield from warnings(choice._replace(other_data=()), pick, copies, f"claim {claim}")


def _flag(choice: Choice, backup: str) -> str:
    return shell_command("--backup {}", f"{choice.holder.claim}={backup}")


def _how_to_choose(choice: Choice, copy: SavedCopy) -> str:
    return f"To recover from {describe(copy)}, add {_flag(choice, copy.backup)}"


def _no_copy(choice: Choice, copies: Sequence[SavedCopy]) -> str:
    damaged = [copy for copy in copies if copy.quality == Quality.DAMAGED and choice.holder.owns(copy)]
    damage = ""
    if damaged:
        damage = (
            f". Its copy in {backups_of(damaged)} is recorded as damaged. After a repair of the repository, "
            "`steer backup verify ID` clears that record"
        )
    if other := choice.best_diverged:
        origin = "" if other.claim == choice.holder.claim else f", such as that of {label(other.volume, other.claim)}"
        return (
            f"no lineage shows that it descends from an intact copy{damage}. The copies in "
            f"{backups_of(choice.diverged)} may have data that it never held{origin}. "
            f"{_how_to_choose(choice, other)}"
        )
    if damaged:
        return f"no backup has an intact copy of its data{damage}"
    if not choice.other_data:
        return "no backup has its data"
    earlier = choice.other_data[0]
    return (
        f"no backup has its current data. Its earlier data is in {describe(earlier)}, and "
        f"`{restore_command(earlier, copies, 'NAME')}` puts that into another claim"
    )


def _not_in(backup: str, choice: Choice, copies: Sequence[SavedCopy], *, is_named: bool) -> str:
    problem = f"backup {backup} has no intact copy of its data"
    if not is_named:
        problem = (
            f"{problem}. Its pod's other claims were restored from that backup, so another one will not match them"
        )
    if choice.copy is None:
        return f"{problem}. Otherwise, {_no_copy(choice, copies)}"
    return f"{problem}. {_how_to_choose(choice, choice.copy)}"


def _no_common_backup(choices: Sequence[Choice]) -> str:
    return (
        f"no single backup has an ancestor of each of {', '.join(choice.holder.claim for choice in choices)}, which a "
        "pod uses together. Choose a backup with --backup. To mix backups, restore each claim with `steer backup "
        "restore --claim` after `steer delete node`"
    )
