"""Decides whose backups `steer backup prune` may delete in a repository that several clusters share. Pure functions.

A backup belongs to a cluster only if both the name and the UID match. Installed clusters share a default name, and a
rehearsal that was restored under another name has the original's UID.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_storage.backup.contents.catalog import Summary, tags_of
from steersman_storage.backup.repository.restic import BackupError

FLAG: Final = "--of-cluster"
UNKNOWN: Final = "unknown"


class Cluster(NamedTuple):
    """`uid` is that of the namespace kube-system, and "" for an old backup that cannot be opened."""

    name: str
    uid: str

    def __str__(self) -> str:
        return f"{self.name}/{self.uid or UNKNOWN}"


class Wanted(NamedTuple):
    """The configured cluster, which is None if it does not respond, and the clusters that the user has named."""

    own: Cluster | None
    named: Sequence[str] = ()


def by_backup(snapshots: Iterable[Document], backups: Iterable[Summary]) -> dict[str, Cluster]:
    """Return the cluster of each backup by its ID, also of unfinished ones."""
    clusters = {}
    for snapshot in snapshots:
        tags = tags_of(snapshot)
        clusters[tags.get("backup", "")] = Cluster(snapshot["hostname"], tags.get("cluster-uid", ""))
    for backup in backups:
        clusters[backup.id] = Cluster(backup.cluster, backup.cluster_uid)
    return clusters


def choose(present: Collection[Cluster], wanted: Wanted) -> set[Cluster]:
    """Return the clusters to prune. Raises BackupError if the repository has backups, and that is none of them."""
    if wanted.named:
        return {cluster for name in wanted.named for cluster in _named(present, name)}
    if wanted.own is not None and wanted.own in present:
        return {wanted.own}
    if not present or (wanted.own is None and _is_one_cluster(present)):
        return set(present)
    problem = (
        "no cluster is configured or responds, and the repository has backups of several"
        if wanted.own is None
        else f"the repository has no backup of this cluster, {wanted.own}"
    )
    raise BackupError(f"{problem}. No backup was deleted. {_advice(present)}")


def left_alone(others: Collection[Cluster]) -> str:
    return f"the backups of other clusters were left alone. {_advice(others)}"


def _named(present: Collection[Cluster], name: str) -> list[Cluster]:
    matches = [cluster for cluster in present if name in (cluster.name, str(cluster))]
    if not matches:
        raise BackupError(f'the repository has no backup of a cluster "{name}". {_advice(present)}'.rstrip())
    if not _is_one_cluster(matches):
        raise BackupError(f'several clusters have the name "{name}". No backup was deleted. {_advice(matches)}')
    return matches


def _is_one_cluster(clusters: Collection[Cluster]) -> bool:
    names = {cluster.name for cluster in clusters}
    uids = {cluster.uid for cluster in clusters if cluster.uid}
    return len(names) == 1 and len(uids) <= 1


def _advice(clusters: Collection[Cluster]) -> str:
    if not clusters:
        return ""
    return f"To prune a cluster's backups, name it with {FLAG}: {', '.join(sorted(map(str, clusters)))}"
