"""Deletes old backups by count, but never the last copy of a claim that still exists or is being restored.

Only complete backups count, separately for each cluster. A cluster that was installed again under the same name is
another cluster. The existing claims come from each cluster's newest backup, and from the configured cluster. If
that does not respond, any claim may exist. A partial backup goes early once enough newer partial backups have each of
its volumes that still exists.

Nothing is deleted if `restic check` fails, or if the newest complete backup or a claim's last copy cannot be read back.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter, defaultdict, deque
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Final

from steersman.clock import rfc3339
from steersman.document import Document
from steersman_cli.backup import catalog
from steersman_cli.backup.catalog import COMPLETE, DAMAGED, ID_TIME, PARTIAL, Summary, tags_of
from steersman_cli.backup.restic import BackupError, LockedError, NoSpaceError, Restic
from steersman_cli.backup.selection import claim_key, of_kind
from steersman_common.volumedata import awaited_backup, data_id

ABANDONED_AFTER: Final = dt.timedelta(days=2)  # a younger backup without a manifest may still be running
MAX_CLOCK_SKEW: Final = dt.timedelta(hours=1)
MAX_AWAITED: Final = 3  # backups that one namespace's unfinished restores keep; its users can write that annotation
FORGET_BATCH: Final = 400  # maximum number of snapshots in one `restic forget` command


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


def last_copies(
    restic_snapshots: Sequence[Document],
    backups: Sequence[Summary],
    claims: Sequence[Document],
    volumes: Sequence[Document] = (),
) -> dict[str, str]:
    """Return the IDs of the backups that a cluster's claims need, each with the reason."""
    contents, needed = _contents(restic_snapshots), {}
    data_ids = {volume["metadata"]["name"]: data_id(volume) for volume in volumes}
    awaited_by = defaultdict[str, set[str]](set)  # by namespace
    for claim in claims:
        key = claim_key(claim)
        # A claim that was restored or created again has another volume than in its last backup.
        volume = claim["spec"].get("volumeName")
        for names in ((f"data={data_ids.get(volume)}",), (f"{volume}.tar", key)):
            if newest := next((b.id for name in names for b in reversed(backups) if name in contents[b.id]), None):
                needed[newest] = f"it has the last copy of claim {key}"
        if (awaited := awaited_backup(claim)) and len(
            pinned := awaited_by[claim["metadata"]["namespace"]]
        ) < MAX_AWAITED:
            pinned.add(awaited)
            needed[awaited] = f"claim {key} is being restored from it"
    return needed


def last_copies_of_any_claim(restic_snapshots: Sequence[Document], backups: Sequence[Summary]) -> dict[str, str]:
    """Return the IDs of the backups that a cluster may need if its claims are unknown, each with the reason."""
    position = {backup.id: index for index, backup in enumerate(backups)}
    archives = [tags for tags in map(tags_of, restic_snapshots) if "claim" in tags and tags.get("backup") in position]
    newest = {tags["claim"]: tags["backup"] for tags in sorted(archives, key=lambda tags: position[tags["backup"]])}
    return {backup: f"it has the last copy of claim {claim}, which may still exist" for claim, backup in newest.items()}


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


def _check_before_deleting(restic: Restic, successors: Sequence[tuple[catalog.Backup, set[str]]]) -> None:
    """Raise BackupError if the repository or a newer backup is damaged. Only the old backups may be restorable then."""
    try:
        restic.run("check")  # reads no data
        for backup, files in successors:
            # `files` names claims too, because a recreated claim has another archive.
            of_claims = {f"{each.name}.tar" for each in backup.manifest.volumes if each.claim and each.claim in files}
            for part in backup.manifest.parts:
                if part.file in files or part.file in of_claims:
                    deque(backup.read(part), maxlen=0)
    except (LockedError, NoSpaceError):
        raise
    except BackupError as error:
        raise BackupError(f"{error}. No backup was deleted. `steer backup verify ID` shows which are intact") from None


def prune(
    restic: Restic,
    keep: int,
    now: dt.datetime,
    *,
    dry_run: bool,
    claims: Mapping[str, Sequence[Document]] | None = None,
    verified: str = "",
    claims_unknown: bool = False,
) -> list[str]:
    """Delete the expired backups and free their space. Returns their IDs. Raises BackupError.

    A claim counts as existing if its cluster's newest backup lists it, or `claims` does under the cluster's UID. With
    `claims_unknown`, every claim does.
    Each cluster's newest complete backup is read first, unless its ID is `verified`. So is the newest remaining copy
    of every other archive that is deleted.
    """
    restic_snapshots, backups = catalog.inventory(restic)
    backups = [catalog.inspected(restic, backup, restic_snapshots) for backup in backups]
    for backup in backups:
        if backup.status == DAMAGED:
            restic.warn(f"backup {backup.id} is damaged, and does not count towards the {keep} to keep")
    doomed = expired(restic_snapshots, backups, keep, now)
    clusters = defaultdict[tuple[str, str], list[Summary]](list)
    for backup in backups:
        if backup.status != DAMAGED:
            clusters[backup.cluster, backup.cluster_uid].append(backup)
    for (_, uid), intact in clusters.items():
        if len(intact) <= keep:
            continue
        objects = catalog.open_listed(restic, intact[-1], restic_snapshots).objects
        volumes = of_kind(objects, "PersistentVolume")
        for backup_id in superseded(restic_snapshots, intact, keep, (each["metadata"]["name"] for each in volumes)):
            doomed[backup_id] = list(catalog.archives_of(restic_snapshots, backup_id).values())
        saved = of_kind(objects, "PersistentVolumeClaim")
        needed = last_copies_of_any_claim(restic_snapshots, intact) if claims_unknown else {}
        needed |= last_copies(restic_snapshots, intact, [*saved, *(claims or {}).get(uid, ())], volumes)
        for backup_id, reason in needed.items():
            if doomed.pop(backup_id, None):
                restic.warn(f"backup {backup_id} is kept, because {reason}")
    if dry_run:
        return sorted(doomed)
    if doomed:
        contents = _contents(restic_snapshots)
        successors = [
            (catalog.open_listed(restic, backup, restic_snapshots), files)
            for intact in clusters.values()
            for backup, files in _successors(intact, doomed, contents)
            if backup.id != verified
        ]
        _check_before_deleting(restic, successors)
    # Manifests first: if this is interrupted, no listed backup lacks its archives.
    manifests = [backup.snapshot for backup in backups if backup.id in doomed]
    archives = [snapshot for group in doomed.values() for snapshot in group if snapshot not in manifests]
    for group in (manifests, archives):
        for start in range(0, len(group), FORGET_BATCH):
            restic.run("forget", *group[start : start + FORGET_BATCH])
    restic.prune()  # also if nothing has expired: an interrupted backup or prune leaves unused data
    return sorted(doomed)
