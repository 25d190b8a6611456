"""Finds the copies of a dead node's claims in the schedule's repository.

The repository is opened only if a claim needs it. If that fails, those claims are blocked, and the rest is recovered.

The leader stops its own backups during a recovery. A shared lock keeps other prunes from starting. A lock that cannot
be taken does not stop the recovery, because it may be that of a dead leader, or the repository may be read-only.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from typing import Final

from steersman.v1 import cluster_pb2 as pb
from steersman_cli.backup import catalog, choice
from steersman_cli.backup.catalog import Backup, SavedVolume
from steersman_cli.backup.history import History, saved_volume
from steersman_cli.backup.noderecovery.survey import Claim
from steersman_cli.backup.restic import BackupError, LockedError, Restic, ResticError
from steersman_cli.volumes.transfer import Progress
from steersman_common.backups.savedcopies import Holder, SavedCopy
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import data_id

OPEN_TIMEOUT_S: Final = 45.0  # restic itself would retry an unreachable server for 15 minutes
LOCK_ATTEMPTS: Final = 15
RETRY_S: Final = 2.0
READ_ATTEMPTS: Final = 3  # a running prune may delete the files that restic has just listed


@dataclass(slots=True)
class Copies:
    """The data for a group of claims, by claim. If `problems` is not empty, nothing can be restored.

    `is_unreadable` means that the repository may well have the data.
    """

    backup: Backup | None = None
    volumes: dict[str, SavedVolume] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    is_unreadable: bool = False


def choose_together(copies: Sequence[SavedCopy], holders: Sequence[Holder], backup: str = "") -> dict[str, SavedCopy]:
    """Return the claims' copies in one backup, or {} if none has them all. `backup` allows only that one.

    It is the newest backup in which `choice.choose` prefers no older copy for any of the claims.
    """
    common = [backup] if backup else list(dict.fromkeys(copy.backup for copy in copies))
    for holder in holders:
        with_data = {copy.backup for copy in copies if copy.is_restorable and copy.data_id == holder.data_id}
        common = [each for each in common if each in with_data]
    while common:
        candidates = [copy for copy in copies if copy.backup in common]
        chosen = {holder.claim: choice.choose(candidates, holder).copy for holder in holders}
        newest = common.pop()
        agreed = {claim: copy for claim, copy in chosen.items() if copy is not None and copy.backup == newest}
        if len(agreed) == len(holders):
            return agreed
    return {}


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

    def choose(self, claims: Sequence[Claim], node: str, backup: str = "") -> Copies:
        """Find the data of claims that one backup must have. `backup` allows only that one."""
        if self._status is None:
            return Copies(problems={claim.key: _without_schedule(claim.key, node) for claim in claims})
        for _ in range(READ_ATTEMPTS):
            try:
                self._history = self._history or self._read()
                return _find(self._history, claims, backup)
            except BackupError as error:
                problem, self._history = f"the leader cannot read the backups: {error}", None
        return Copies(problems=dict.fromkeys((claim.key for claim in claims), problem), is_unreadable=True)

    def _read(self) -> History:
        """Read this cluster's scheduled and manual backups. A copy of the cluster has its UID, but another schedule."""
        assert self._status is not None
        restic = self._open(self._status)
        history = History.read(restic).of_cluster(self._cluster_uid)
        own = catalog.tags_of({"tags": [self._status.tag]}).get("schedule")
        foreign = {s["id"] for s in history.snapshots if catalog.tags_of(s).get("schedule", own) != own}
        return History(restic, history.snapshots, [e for e in history.entries if e.summary.snapshot not in foreign])

    def _open(self, status: pb.BackupScheduleStatus) -> Restic:
        if self._problem:
            raise BackupError(self._problem)
        self._progress.begin(f"reading the backups in {status.schedule.repository}")
        try:
            restic = replace(self._prepare(), scope="")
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
        f"`steer backup schedule set` and repeat this command. Or run `{delete}` and `{restore}` with --repo"
    )


def _find(history: History, claims: Sequence[Claim], backup: str) -> Copies:
    holders = [Holder(claim.key, data_id(claim.volume), claim.volume["metadata"]["name"]) for claim in claims]
    choices = {holder.claim: choice.choose(history.copies, holder) for holder in holders}
    if problems := {key: _no_copy(chosen, history.copies) for key, chosen in choices.items() if chosen.copy is None}:
        return Copies(problems=problems)
    if not (together := choose_together(history.copies, holders, backup)):
        return Copies(problems=dict.fromkeys(choices, _no_common_backup(choices, backup)))
    opened = history.open(together[holders[0].claim].backup)
    copies = Copies(opened, {key: saved_volume(opened, copy) for key, copy in together.items()})
    for key, copy in together.items():
        chosen = choices[key]._replace(other_data=())
        if chosen.copy is not None and chosen.copy != copy:
            copies.warnings.append(
                f"claim {key} comes from backup {copy.backup}, like its pod's other claims. Its own best copy is in "
                f"{choice.describe(chosen.copy)}"
            )
            chosen = chosen._replace(copy=copy, newest=copy)
        copies.warnings += choice.warnings(chosen, history.copies, f"claim {key}")
    return copies


def _no_copy(chosen: choice.Choice, copies: Sequence[SavedCopy]) -> str:
    if not chosen.other_data:
        return "no backup has its data"
    earlier = chosen.other_data[0]
    return (
        f"no backup has its current data. Its earlier data is in {choice.describe(earlier)}, and "
        f"`{choice.restore_command(earlier, copies, 'NAME')}` puts that into another claim"
    )


def _no_common_backup(choices: Mapping[str, choice.Choice], backup: str) -> str:
    advice = "To mix backups, restore each claim with `steer backup restore --claim` after `steer delete node`"
    if backup:
        return f"its pod's other claims were restored from backup {backup}, which no longer has it. {advice}"
    return f"no single backup has all of {', '.join(choices)}, which a pod uses together. {advice}"
