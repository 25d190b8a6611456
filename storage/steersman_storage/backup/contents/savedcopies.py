"""Reads which copies of which data the backups have.

The tags of restic's snapshots have these facts. Backups of version 0.6.0 and older lack the tags for live copies, so
they are opened, which takes about a second each. Those of 0.7.0 lack the tag for the lineage, so they are opened when
that is needed.

If a backup without these tags cannot be opened, its status is `Unknown`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import PureWindowsPath
from typing import Final, NamedTuple

import msgspec

from steersman.document import Document
from steersman_common.backups.savedcopies import Quality, SavedCopy
from steersman_common.volumes.data import data_id
from steersman_common.volumes.lineage import Lineage
from steersman_storage.backup.contents import ancestry, catalog, images
from steersman_storage.backup.contents.catalog import DAMAGED, Backup, DamagedError, SavedVolume, Summary, tags_of
from steersman_storage.backup.contents.selection import of_kind
from steersman_storage.backup.repository.restic import BackupError, Restic

READERS: Final = 4  # how many backups are opened at once; each restic needs about 100 MiB
NO_VOLUMES: Final = (catalog.CLUSTER_FILE, images.FILE)
LINEAGE_TAG: Final = "lineage"
CLUSTER_ID_TAG: Final = "cluster-id"


class Entry(NamedTuple):
    """A backup with its copies."""

    summary: Summary
    copies: list[SavedCopy]
    has_lineages: bool = True  # if not, only its manifest has them


@dataclass(frozen=True)
class History:
    """Backups with their copies, oldest first. Its methods block, and raise BackupError."""

    restic: Restic
    snapshots: Sequence[Document]
    entries: Sequence[Entry]
    _opened: dict[str, Backup] = field(default_factory=dict)

    @classmethod
    def read(cls, restic: Restic) -> History:
        snapshots, summaries = catalog.inventory(restic)
        by_backup = defaultdict[str, list[Document]](list)
        for snapshot in snapshots:
            by_backup[tags_of(snapshot).get("backup", "")].append(snapshot)
        with ThreadPoolExecutor(READERS) as pool:
            entries = list(pool.map(lambda summary: _entry(restic, summary, by_backup[summary.id]), summaries))
        return cls(restic, snapshots, entries)

    def of_cluster(self, uid: str) -> History:
        """The backups of the cluster whose namespace kube-system has this UID."""
        entries = [entry for entry in self.entries if entry.summary.cluster_uid == uid]
        return History(self.restic, self.snapshots, entries)

    @cached_property
    def copies(self) -> list[SavedCopy]:
        return [copy for entry in self.entries for copy in entry.copies]

    def with_lineages(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return some of the entries with the lineages of their copies. Those of an unreadable backup stay unknown."""
        with ThreadPoolExecutor(READERS) as pool:
            return list(pool.map(self._with_lineages, entries))

    def _with_lineages(self, entry: Entry) -> Entry:
        if entry.has_lineages or not any(copy.is_restorable for copy in entry.copies):
            return entry
        try:
            manifest = catalog.open_listed(self.restic, entry.summary, self.snapshots).manifest
        except BackupError as error:
            self.restic.warn(f"the lineage of the copies in backup {entry.summary.id} cannot be read: {error}")
            return entry
        saved = {volume.name: volume for volume in manifest.volumes}
        copies = [_with_lineage(copy, saved[copy.volume]) if copy.volume in saved else copy for copy in entry.copies]
        return Entry(entry.summary, copies)

    def open(self, backup_id: str) -> Backup:
        if backup_id not in self._opened:
            summary = catalog.select([entry.summary for entry in self.entries], backup_id)
            self._opened[backup_id] = catalog.open_listed(self.restic, summary, self.snapshots)
        return self._opened[backup_id]


def lineage_tag(lineage: str) -> str:
    return f"{LINEAGE_TAG}={'.'.join(lineage.split())}"


def passing_over(copies: Sequence[SavedCopy], damage: Iterable[DamagedError]) -> list[SavedCopy]:
    """Return copies with those marked as damaged that a restore has just failed to read."""
    archives = {(error.backup_id, error.file) for error in damage}

    def is_damaged(copy: SavedCopy) -> bool:
        return (copy.backup, f"{copy.volume}.tar") in archives or (copy.backup, catalog.CLUSTER_FILE) in archives

    return [copy._replace(quality=Quality.DAMAGED) if is_damaged(copy) else copy for copy in copies]


def saved_volume(backup: Backup, copy: SavedCopy) -> SavedVolume:
    saved = backup.manifest.volume(copy.volume)
    assert saved is not None
    return saved


def copies_in(backup: Backup) -> list[SavedCopy]:
    """The copies that a backup's manifest lists."""
    manifest = backup.manifest
    data_ids = {volume["metadata"]["name"]: data_id(volume) for volume in of_kind(backup.objects, "PersistentVolume")}
    copies = []
    for saved in manifest.volumes:
        copy = SavedCopy(manifest.id, manifest.time, saved.name, saved.claim, data_ids.get(saved.name, saved.name))
        copies.append(_with_liveness(_with_lineage(copy, saved), saved.liveness))
    return copies


def _with_lineage(copy: SavedCopy, saved: SavedVolume) -> SavedCopy:
    lineage = ancestry.after_restore(saved)
    return copy._replace(versions=lineage.versions) if saved.lineage else copy._replace(root=lineage.text)


def _with_liveness(copy: SavedCopy, liveness: str) -> SavedCopy:
    if not liveness:
        return copy
    return copy._replace(
        quality=Quality.LIVE, is_accepted=liveness == catalog.ACCEPTED, is_shared=liveness == catalog.SHARED
    )


def _entry(restic: Restic, summary: Summary, snapshots: Sequence[Document]) -> Entry:
    """Describe a backup from its own restic snapshots. It is opened only if their tags do not say enough."""
    tags = next(tags_of(snapshot) for snapshot in snapshots if snapshot["id"] == summary.snapshot)
    copies = []
    has_lineages = True
    for snapshot in snapshots:
        path, own_tags = PureWindowsPath(snapshot["paths"][0]), tags_of(snapshot)
        if path.name not in NO_VOLUMES:
            claim, data = own_tags.get("claim", ""), own_tags.get("data", path.stem)
            versions = Lineage.parse(own_tags.get(LINEAGE_TAG, "").replace(".", " ")).versions
            copies.append(SavedCopy(summary.id, summary.time, path.stem, claim, data, versions=versions))
            has_lineages &= LINEAGE_TAG in own_tags
    is_tagged = len(copies) == summary.volumes and (catalog.LIVE_TAG in tags or not copies)
    damaged = catalog.damaged_archives(snapshots, summary)
    if summary.cluster_uid and is_tagged:
        copies = [_with_liveness(copy, tags.get(f"{catalog.LIVE_TAG}.{copy.volume}", "")) for copy in copies]
    elif not summary.cluster_uid or catalog.CLUSTER_FILE not in damaged:
        try:
            backup = catalog.open_listed(restic, summary, snapshots)
        except DamagedError:
            summary = msgspec.structs.replace(summary, status=DAMAGED)
            damaged = set(catalog.archives_of(snapshots, summary.id))
        except BackupError as error:
            restic.warn(f"backup {summary.id} cannot be read, so none of its copies counts as consistent: {error}")
            copies = [copy._replace(quality=Quality.UNKNOWN) for copy in copies]
        else:
            uid = summary.cluster_uid or catalog.cluster_uid(backup.objects)
            summary = msgspec.structs.replace(summary, cluster_uid=uid)
            copies, has_lineages = copies_in(backup), True
            damaged |= {part.file for part in backup.manifest.parts if part.file not in backup.snapshots}
    copies = [copy._replace(quality=Quality.DAMAGED) if f"{copy.volume}.tar" in damaged else copy for copy in copies]
    cluster_id = next(filter(None, (tags_of(snapshot).get(CLUSTER_ID_TAG) for snapshot in snapshots)), "")
    summary = msgspec.structs.replace(summary, status=_status(summary.status, copies))
    return Entry(summary, [copy._replace(cluster_id=cluster_id) for copy in copies], has_lineages)


def _status(tagged: str, copies: Sequence[SavedCopy]) -> str:
    """Correct the status of a backup that an earlier version has tagged as complete, whatever its copies were."""
    if tagged != catalog.COMPLETE:
        return tagged
    if any(copy.may_be_torn for copy in copies):
        return catalog.PARTIAL
    if any(copy.quality == Quality.UNKNOWN for copy in copies):
        return catalog.UNKNOWN
    return tagged
