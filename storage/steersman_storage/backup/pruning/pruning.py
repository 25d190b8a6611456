"""Deletes the backups that are too old (`expiry`), except those that the gate keeps (`steersman_common.gate.pruning`).

The existing data comes from each cluster's newest backup, and from the configured cluster. If that does not respond, any
data may exist.

Nothing is deleted if `restic check` fails, or if the newest complete backup or a claim's last copy cannot be read back.

Pruning frees little space if the remaining backups have the same data. A deleted file stays in the repository while a
backup needs other files of its layer.
"""

from __future__ import annotations

import datetime as dt
from collections import defaultdict, deque
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from steersman_common import gate
from steersman_common.backups.retention import Retention
from steersman_common.backups.savedcopies import SavedCopy
from steersman_common.gate.pruning import DELETED_PERIOD_S, DeletedAge, Facts, Prune
from steersman_common.text.durations import human_duration
from steersman_storage.backup.contents import expiry
from steersman_storage.backup.contents.catalog import COMPLETE, DAMAGED, DamagedError, Summary, tags_of
from steersman_storage.backup.contents.holders import Storage, awaited_backups, salvaged_backups
from steersman_storage.backup.contents.savedcopies import Entry, History
from steersman_storage.backup.pruning import clusters, deletedage, erasure
from steersman_storage.backup.repository.restic import BackupError, LockedError, NoSpaceError, Restic
from steersman_storage.backup.salvaging import damagerecords


def _successors(
    backups: Sequence[Summary], doomed: Container[str], contents: Mapping[str, set[str]]
) -> Iterator[tuple[Summary, set[str]]]:
    """Yield the backups of one cluster that take the place of its doomed ones, each with the archives that do so."""
    lost = {archive for backup in backups if backup.id in doomed for archive in contents[backup.id]}
    kept = [backup for backup in reversed(backups) if lost and backup.id not in doomed]
    complete = next((backup for backup in kept if backup.status == COMPLETE), None)
    for backup in kept:
        if archives := contents[backup.id] if backup is complete else contents[backup.id] & lost:
            yield backup, archives
        lost -= archives


def _check_before_deleting(history: History, successors: Mapping[str, set[str]]) -> None:
    """Raise BackupError if the repository or a newer backup is damaged. Only the old backups may be restorable then."""
    try:
        history.restic.run("check")  # reads no data
        for backup_id, files in successors.items():
            backup = history.open(backup_id)
            # `files` names claims too, because a recreated claim has another archive.
            of_claims = {f"{each.name}.tar" for each in backup.manifest.volumes if each.claim and each.claim in files}
            for part in backup.manifest.parts:
                if part.file in files or part.file in of_claims:
                    deque(backup.read(part), maxlen=0)
    except (LockedError, NoSpaceError):
        raise
    except BackupError as error:
        if isinstance(error, DamagedError):  # the next pruning then keeps the copies that this one was to replace
            damagerecords.record(history.restic, [error])
        raise BackupError(f"{error}. No backup was deleted. `steer backup verify ID` shows which are intact") from None


def _intact(entries: Iterable[Entry]) -> list[Summary]:
    return [entry.summary for entry in entries if entry.summary.status != DAMAGED]


def _replacements(facts: Facts, doomed: Container[str]) -> Iterator[SavedCopy]:
    """Yield the remaining copies on which the gate relies when it lets the doomed backups go."""
    lost = [copy for copy in facts.copies if copy.backup in doomed]
    lost_consistent = {copy.data_id for copy in lost if copy.is_consistent}
    for copy in (*facts.of_existing_data, *facts.of_deleted_data):
        if copy.is_consistent and copy.data_id in lost_consistent and copy.backup not in doomed:
            yield copy
    for copy in (*facts.of_existing_data, *facts.of_deleted_data, *facts.of_abandoned_changes):
        if copy.is_restorable and copy.backup not in doomed and any(map(copy.descends_from, lost)):
            yield copy


def _archives_to_check(
    history: History, by_cluster: Iterable[Sequence[Entry]], requests: Mapping[str, Prune]
) -> dict[str, set[str]]:
    """By backup: the archives that take the place of those that the requests delete."""
    contents, archives = expiry.contents_of(history.snapshots), defaultdict[str, set[str]](set)
    for entries in by_cluster:
        for backup, files in _successors(_intact(entries), requests, contents):
            archives[backup.id] |= files
        doomed = [requests[entry.summary.id] for entry in entries if entry.summary.id in requests]
        if not doomed:
            continue
        for copy in _replacements(doomed[0].facts, requests):
            archives[copy.backup].add(f"{copy.volume}.tar")
    return archives


def _facts(entries: Sequence[Entry], saved: Storage, current: Mapping[str, Storage] | None) -> Facts:
    """Describe a cluster from its newest backup, and from the current state by UID, which is None if it is unknown."""
    copies = [copy for entry in entries for copy in entry.copies]
    if current is None:
        return Facts(copies, None, awaited_backups(saved.claims), salvaged_backups(saved.claims))
    own = current.get(entries[-1].summary.cluster_uid, Storage())
    holders = list(dict.fromkeys((*saved.holders, *own.holders)))
    # A new cluster's claims are restored and salvaged from the backups of the old one.
    claims = [*saved.claims, *(claim for storage in current.values() for claim in storage.claims)]
    return Facts(copies, holders, awaited_backups(claims), salvaged_backups(claims))


def _too_old(
    history: History,
    by_cluster: Iterable[Sequence[Entry]],
    retention: Retention,
    now: dt.datetime,
    zone: dt.tzinfo | None,
    current: Mapping[str, Storage] | None,
) -> Iterator[tuple[str, Facts]]:
    """Yield the ID of each backup that is too old, with the facts about its cluster."""
    backups = [entry.summary for entry in history.entries]
    keep = retention.newest
    periodic = expiry.kept_for_periods(history.snapshots, backups, retention, now, zone)
    doomed = set(expiry.expired(history.snapshots, backups, keep, now)) - periodic
    for entries in by_cluster:
        intact = _intact(entries)
        if not intact or (len(entries) <= keep and doomed.isdisjoint(entry.summary.id for entry in entries)):
            continue
        saved = Storage.of_backup(history.open(intact[-1].id))
        volumes = [each["metadata"]["name"] for each in saved.volumes]
        own = [entry.summary for entry in entries]
        doomed |= set(expiry.superseded(history.snapshots, own, keep, volumes)) - periodic
        facts = _facts(history.with_lineages(entries), saved, current)
        for entry in entries:
            if entry.summary.id in doomed:
                doomed.remove(entry.summary.id)
                yield entry.summary.id, facts
    for backup_id in sorted(doomed):  # these have no manifest, or none that says which cluster they are of
        yield backup_id, Facts(copies=(), holders=None, awaited={}, salvaged={})


def _of_wanted_clusters(history: History, wanted: clusters.Wanted) -> History:
    owners = clusters.by_backup(history.snapshots, [entry.summary for entry in history.entries])
    present = set(owners.values())
    chosen = clusters.choose(present, wanted)
    if others := present - chosen:
        history.restic.inform(clusters.left_alone(others))
    snapshots = [snapshot for snapshot in history.snapshots if owners[tags_of(snapshot).get("backup", "")] in chosen]
    entries = [entry for entry in history.entries if owners[entry.summary.id] in chosen]
    return History(history.restic, snapshots, entries)


def prune(
    restic: Restic,
    retention: Retention,
    now: dt.datetime,
    *,
    dry_run: bool,
    current: Mapping[str, Storage] | None,
    is_verified: bool = False,
    deleted_period_s: float = DELETED_PERIOD_S,
    zone: dt.tzinfo | None = None,
    wanted: clusters.Wanted | None = None,
) -> list[str]:
    """Delete the expired backups and free their space. Returns their IDs. Raises BackupError.

    Data counts as existing if its cluster's newest backup lists it, or `current` does under the cluster's UID. If
    `current` is None, all data does.
    Each cluster's newest complete backup is read first, and so is the newest remaining copy of every other archive that
    is deleted. With `is_verified`, `rotation` has just passed, and pruning only checks that all data exists.
    Days, weeks and months are in `zone`, or else in the time zone in which each backup was made.
    Without `wanted`, all backups in restic's scope are pruned.
    """
    history = History.read(restic)
    if wanted is not None:
        history = _of_wanted_clusters(history, wanted)
    by_id = {snapshot["id"]: snapshot for snapshot in history.snapshots}
    manifests = {entry.summary.id: by_id[entry.summary.snapshot] for entry in history.entries}
    by_cluster = defaultdict[tuple[str, str], list[Entry]](list)
    for entry in history.entries:
        by_cluster[entry.summary.cluster, entry.summary.cluster_uid].append(entry)
        if entry.summary.status == DAMAGED:
            restic.warn(f"backup {entry.summary.id} is damaged, and does not count towards the {retention} to keep")
    allowed: dict[str, Prune] = {}
    ages: dict[str, DeletedAge] = {}
    now_s = int(now.timestamp())
    for backup_id, facts in _too_old(history, by_cluster.values(), retention, now, zone, current):
        request = Prune(backup_id, facts, deleted_age_s=0, deleted_period_s=deleted_period_s)
        if request.is_kept_only_for_period:
            ages[backup_id] = (deletedage.stored(manifests[backup_id]) or DeletedAge(0, now_s)).at(now_s)
            request = replace(request, deleted_age_s=ages[backup_id].age_s)
        if refusal := gate.decide(request):
            restic.warn(f"backup {backup_id} is kept, because {refusal}")
        else:
            allowed[backup_id] = request
    if not dry_run and allowed:
        successors = {} if is_verified else _archives_to_check(history, by_cluster.values(), allowed)
        _check_before_deleting(history, successors)
    for request in allowed.values():
        if request.loss:
            restic.warn(
                f"backup {request.backup} {'would be' if dry_run else 'is'} deleted with {request.loss}, because the "
                f"period of {human_duration(deleted_period_s)} has ended"
            )
    if dry_run:
        return sorted(allowed)
    deleted = erasure.erase(restic, history.snapshots, list(allowed.values()), now)
    for backup_id, snapshot in manifests.items():
        if current is not None and backup_id not in allowed:
            deletedage.store(restic, snapshot, ages.get(backup_id))
    return deleted
