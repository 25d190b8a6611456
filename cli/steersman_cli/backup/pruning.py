"""Deletes old backups by count, except those that the gate keeps (`steersman_common.gate.pruning`).

Only complete backups count, separately for each cluster, and also if they have live copies. A cluster that was installed
again under the same name is another cluster. The existing data comes from each cluster's newest backup, and from the
configured cluster. If that does not respond, any data may exist. A partial backup goes early once enough newer partial
backups have each of its volumes that still exists.

Nothing is deleted if `restic check` fails, or if the newest complete backup or a claim's last copy cannot be read back.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter, defaultdict, deque
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from steersman.clock import rfc3339
from steersman.document import Document
from steersman_cli.backup import catalog, deletedage, erasure, verification
from steersman_cli.backup.catalog import COMPLETE, DAMAGED, ID_TIME, PARTIAL, DamagedError, Summary, tags_of
from steersman_cli.backup.history import Entry, History
from steersman_cli.backup.holders import Storage, awaited_backups
from steersman_cli.backup.restic import BackupError, LockedError, NoSpaceError, Restic
from steersman_common import gate
from steersman_common.backups.savedcopies import SavedCopy
from steersman_common.gate.pruning import DELETED_PERIOD_S, DeletedAge, Facts, Prune
from steersman_common.text.durations import human_duration

ABANDONED_AFTER: Final = dt.timedelta(days=2)  # a younger backup without a manifest may still be running
MAX_CLOCK_SKEW: Final = dt.timedelta(hours=1)


def expired(
    restic_snapshots: Sequence[Document], backups: Sequence[Summary], keep: int, now: dt.datetime
) -> dict[str, list[str]]:
    """Return the backups to delete, each with the IDs of its restic snapshots.

    Each cluster keeps its newest `keep` complete backups, and all backups since the oldest of them. Failed backups and
    backups dated in the future do not count towards `keep`, so they cannot displace good backups.
    """
    kept, oldest_kept, expired_ids = Counter[tuple[str, str]](), {}, set()
    for backup in reversed(backups):
        cluster = (backup.cluster, backup.cluster_uid)
        if kept[cluster] == keep:
            expired_ids.add(backup.id)
        elif backup.status == COMPLETE and backup.time <= rfc3339(now + MAX_CLOCK_SKEW):
            kept[cluster] += 1
            if kept[cluster] == keep:
                oldest_kept[cluster] = oldest_kept[backup.cluster, ""] = backup.id  # "": for snapshots without a UID
    listed, abandoned = {backup.id for backup in backups}, (now - ABANDONED_AFTER).strftime(ID_TIME)
    position = {backup.id: index for index, backup in enumerate(backups)}
    for backup in backups:
        oldest = oldest_kept.get((backup.cluster, backup.cluster_uid))
        if backup.status == DAMAGED and oldest and position[backup.id] < position[oldest]:
            expired_ids.add(backup.id)
    result: dict[str, list[str]] = {}
    for snapshot in restic_snapshots:
        tags = tags_of(snapshot)
        backup_id, cluster = tags.get("backup", ""), (snapshot["hostname"], tags.get("cluster-uid", ""))
        # An unfinished backup is deleted once it is abandoned, or older than the oldest kept backup. IDs sort by time.
        is_leftover = backup_id not in listed and "" < backup_id < max(abandoned, oldest_kept.get(cluster, ""))
        if backup_id in expired_ids or is_leftover:
            result.setdefault(backup_id, []).append(snapshot["id"])
    return result


def _contents(restic_snapshots: Sequence[Document]) -> dict[str, set[str]]:
    """By backup ID: the names of its archives, and the claims and data IDs that they hold."""
    contents = defaultdict[str, set[str]](set)
    for snapshot in restic_snapshots:
        tags = tags_of(snapshot)
        backup_id = tags.get("backup", "")
        contents[backup_id] |= {*catalog.archives_of([snapshot], backup_id), tags.get("claim", "")}
        if "data" in tags:
            contents[backup_id].add(f"data={tags['data']}")
    return contents


def superseded(
    restic_snapshots: Sequence[Document], backups: Sequence[Summary], keep: int, volumes: Iterable[str]
) -> Iterator[str]:
    """A cluster's partial backups whose copies of the existing `volumes` are all in `keep` newer partial backups.

    Otherwise one claim that always fails would fill the repository.
    """
    contents, existing = _contents(restic_snapshots), {f"{name}.tar" for name in volumes}
    tagged = {snapshot["id"] for snapshot in restic_snapshots if catalog.LACKS_ONLY_VOLUMES in snapshot["tags"]}
    copies = Counter[str]()
    for backup in reversed(backups):
        if backup.status == PARTIAL and backup.snapshot in tagged:
            archives = {catalog.CLUSTER_FILE, *(contents[backup.id] & existing)}
            if all(copies[archive] >= keep for archive in archives):
                yield backup.id
            copies.update(archives)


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
            verification.record_damage(history.restic, error.backup_id, [error.file])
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
    history: History, clusters: Iterable[Sequence[Entry]], requests: Mapping[str, Prune]
) -> dict[str, set[str]]:
    """By backup: the archives that take the place of those that the requests delete."""
    contents, archives = _contents(history.snapshots), defaultdict[str, set[str]](set)
    for entries in clusters:
        for backup, files in _successors(_intact(entries), requests, contents):
            archives[backup.id] |= files
        doomed = [requests[entry.summary.id] for entry in entries if entry.summary.id in requests]
        if not doomed:
            continue
        for copy in _replacements(doomed[0].facts, requests):
            archives[copy.backup].add(f"{copy.volume}.tar")
    return archives


def _facts(entries: Sequence[Entry], saved: Storage, current: Storage | None) -> Facts:
    """Describe a cluster from its newest backup and its current state, which is None if it is unknown."""
    copies = [copy for entry in entries for copy in entry.copies]
    if current is None:
        return Facts(copies, None, awaited_backups(saved.claims))
    holders = list(dict.fromkeys((*saved.holders, *current.holders)))
    return Facts(copies, holders, awaited_backups([*saved.claims, *current.claims]))


def _too_old(
    history: History,
    clusters: Iterable[Sequence[Entry]],
    keep: int,
    now: dt.datetime,
    current: Mapping[str, Storage] | None,
) -> Iterator[tuple[str, Facts]]:
    """Yield the ID of each backup that is too old, with the facts about its cluster."""
    doomed = set(expired(history.snapshots, [entry.summary for entry in history.entries], keep, now))
    for entries in clusters:
        intact = _intact(entries)
        if not intact or (len(intact) <= keep and doomed.isdisjoint(entry.summary.id for entry in entries)):
            continue
        saved = Storage.of_backup(history.open(intact[-1].id))
        doomed.update(superseded(history.snapshots, intact, keep, (each["metadata"]["name"] for each in saved.volumes)))
        now_stored = None if current is None else current.get(intact[-1].cluster_uid, Storage())
        facts = _facts(history.with_lineages(entries), saved, now_stored)
        for entry in entries:
            if entry.summary.id in doomed:
                doomed.remove(entry.summary.id)
                yield entry.summary.id, facts
    for backup_id in sorted(doomed):  # these have no manifest, or none that says which cluster they are of
        yield backup_id, Facts(copies=(), holders=None, awaited={})


def prune(
    restic: Restic,
    keep: int,
    now: dt.datetime,
    *,
    dry_run: bool,
    current: Mapping[str, Storage] | None,
    verified: str = "",
    deleted_period_s: float = DELETED_PERIOD_S,
) -> list[str]:
    """Delete the expired backups and free their space. Returns their IDs. Raises BackupError.

    Data counts as existing if its cluster's newest backup lists it, or `current` does under the cluster's UID. If
    `current` is None, all data does.
    Each cluster's newest complete backup is read first, unless its ID is `verified`. So is the newest remaining copy
    of every other archive that is deleted.
    """
    history = History.read(restic)
    by_id = {snapshot["id"]: snapshot for snapshot in history.snapshots}
    manifests = {entry.summary.id: by_id[entry.summary.snapshot] for entry in history.entries}
    clusters = defaultdict[tuple[str, str], list[Entry]](list)
    for entry in history.entries:
        clusters[entry.summary.cluster, entry.summary.cluster_uid].append(entry)
        if entry.summary.status == DAMAGED:
            restic.warn(f"backup {entry.summary.id} is damaged, and does not count towards the {keep} to keep")
    allowed: dict[str, Prune] = {}
    ages: dict[str, DeletedAge] = {}
    now_s = int(now.timestamp())
    for backup_id, facts in _too_old(history, clusters.values(), keep, now, current):
        request = Prune(backup_id, facts, deleted_age_s=0, deleted_period_s=deleted_period_s)
        if request.is_kept_only_for_period:
            ages[backup_id] = (deletedage.stored(manifests[backup_id]) or DeletedAge(0, now_s)).at(now_s)
            request = replace(request, deleted_age_s=ages[backup_id].age_s)
        if refusal := gate.decide(request):
            restic.warn(f"backup {backup_id} is kept, because {refusal}")
        else:
            allowed[backup_id] = request
    if not dry_run and allowed:
        successors = _archives_to_check(history, clusters.values(), allowed)
        successors.pop(verified, None)
        _check_before_deleting(history, successors)
    for request in allowed.values():
        if request.loss:
            restic.warn(
                f"backup {request.backup} {'would be' if dry_run else 'is'} deleted with {request.loss}, because the "
                f"period of {human_duration(deleted_period_s)} has ended"
            )
    if not dry_run:
        erasure.erase(restic, history.snapshots, list(allowed.values()))
        for backup_id, snapshot in manifests.items():
            if current is not None and backup_id not in allowed:
                deletedage.store(restic, snapshot, ages.get(backup_id))
    return sorted(allowed)
