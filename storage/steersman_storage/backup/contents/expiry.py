"""Decides which backups are too old for a retention. Pure functions. The gate may still keep them.

Only complete backups count, separately for each cluster. A cluster that was installed again under the same name is
another cluster. Partial and damaged backups, and backups dated in the future, never displace good ones. But such a backup
stays if it is the last of a period that is kept, because it may be all that is left of that period.

A partial or damaged backup goes early once enough newer partial backups have each of its volumes that still exists.
"""

from __future__ import annotations

import datetime as dt
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final

from steersman.clock import parse_time, rfc3339
from steersman.document import Document
from steersman_common.backups.retention import Retention
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.catalog import COMPLETE, DAMAGED, ID_TIME, PARTIAL, Summary, tags_of

ABANDONED_AFTER: Final = dt.timedelta(days=2)  # a younger backup without a manifest may still be running
MAX_CLOCK_SKEW: Final = dt.timedelta(hours=1)


def _counts(backup: Summary, now: dt.datetime) -> bool:
    return backup.status == COMPLETE and backup.time <= rfc3339(now + MAX_CLOCK_SKEW)


def kept_for_periods(
    restic_snapshots: Sequence[Document],
    backups: Sequence[Summary],
    retention: Retention,
    now: dt.datetime,
    zone: dt.tzinfo | None = None,
) -> set[str]:
    """Return the backups that stay as daily, weekly or monthly ones.

    A backup belongs to the day on which it began. Without `zone`, that is in the time zone that restic has recorded.
    """
    recorded = {snapshot["id"]: snapshot["time"] for snapshot in restic_snapshots}
    clusters = defaultdict[tuple[str, str], list[Summary]](list)
    times = {}
    for backup in backups:
        clusters[backup.cluster, backup.cluster_uid].append(backup)
        local = parse_time(backup.time).astimezone(zone or parse_time(recorded[backup.snapshot]).tzinfo)
        # Python compares two times of one zone by their wall clocks, which repeat when daylight saving time ends.
        times[backup.id] = parse_time(local.isoformat())
    kept = set()
    for own in clusters.values():
        complete = [backup for backup in own if backup.status == COMPLETE]
        counted = [backup for backup in complete if _counts(backup, now)]
        for candidates in (counted, complete, own):
            kept |= retention.kept_for_periods({backup.id: times[backup.id] for backup in candidates})
    return kept


def expired(
    restic_snapshots: Sequence[Document], backups: Sequence[Summary], keep: int, now: dt.datetime
) -> dict[str, list[str]]:
    """Return the backups beyond a count, each with the IDs of its restic snapshots.

    Each cluster keeps its newest `keep` complete backups, and all backups since the oldest of them.
    """
    kept, oldest_kept, expired_ids = Counter[tuple[str, str]](), {}, set()
    for backup in reversed(backups):
        cluster = (backup.cluster, backup.cluster_uid)
        if kept[cluster] == keep:
            expired_ids.add(backup.id)
        elif _counts(backup, now):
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


def unneeded_layers(stored: Sequence[Document], released: Container[str], now: dt.datetime) -> list[str]:
    """Return the snapshots of the layers that no archive needs, among all snapshots of backups and layers.

    A running backup stores a layer before the index that names it. So a young layer goes only if it was `released` by a
    backup that has just been deleted.
    """
    needed, abandoned = layers.needed_by(stored), (now - ABANDONED_AFTER).strftime(ID_TIME)
    unneeded = []
    for snapshot in stored:
        layer_id = layers.id_of(snapshot)
        if layer_id and layer_id not in needed and (layer_id in released or layer_id < abandoned):
            unneeded.append(snapshot["id"])
    return unneeded


def contents_of(restic_snapshots: Sequence[Document]) -> dict[str, set[str]]:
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
    """A cluster's partial and damaged backups whose existing `volumes` are all in `keep` newer partial backups.

    Otherwise one claim that always fails, or always gets a live copy, would fill the repository.
    """
    contents, existing = contents_of(restic_snapshots), {f"{name}.tar" for name in volumes}
    with_all_else = {snapshot["id"] for snapshot in restic_snapshots if _has_all_but_volumes(snapshot)}
    copies = Counter[str]()
    for backup in reversed(backups):
        lacks_only_volumes = backup.status == PARTIAL and backup.snapshot in with_all_else
        if not lacks_only_volumes and backup.status != DAMAGED:
            continue
        archives = {catalog.CLUSTER_FILE, *(contents[backup.id] & existing)}
        if all(copies[archive] >= keep for archive in archives):
            yield backup.id
        if lacks_only_volumes:
            copies.update(archives)


def _has_all_but_volumes(snapshot: Document) -> bool:
    """Whether a backup has all objects and images. Earlier versions tagged one with live copies as complete."""
    return catalog.LACKS_ONLY_VOLUMES in snapshot["tags"] or tags_of(snapshot).get("status") == COMPLETE
