"""Records in a repository which archives of which backups are damaged.

The record is in the tags of each backup's `cluster.tar`, where earlier versions read it too. Damage in a layer is
recorded for every backup that needs that layer.

Changing tags needs an exclusive lock, so release any `read_lock` first. The snapshot of `cluster.tar` gets a new ID: an
open `Backup` stays usable, but a `History` must be read again. If a record cannot be written, these functions warn.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import PureWindowsPath

from steersman.document import Document
from steersman_storage.backup.contents import catalog, layers
from steersman_storage.backup.contents.catalog import DAMAGED, DAMAGED_TAG, DamagedError, tags_of
from steersman_storage.backup.repository.restic import BackupError, LostDataError, Restic
from steersman_storage.backup.salvaging.pieces import Pieces
from steersman_storage.volumes.transfer import CHUNK


def record(restic: Restic, errors: Iterable[DamagedError]) -> None:
    """Record the damage that reads have met."""
    files = defaultdict[str, set[str]](set)
    layer_ids = set()
    for error in errors:
        files[error.backup_id].add(error.file)
        layer_ids.add(error.layer)
    if files:
        _write(restic, files, layer_ids - {""})


def record_result(restic: Restic, backup_id: str, files: Collection[str], intact_status: str) -> None:
    """Record that only these archives of a backup are damaged. Without any, the backup gets `intact_status`."""
    _write(restic, {backup_id: set(files)}, set(), intact_status)


def record_snapshots(restic: Restic, broken: Sequence[Document]) -> None:
    """Record that these snapshots of archives and layers have lost data."""
    files = _archives(broken)
    layer_ids = set(map(layers.id_of, broken)) - {""}
    if files or layer_ids:
        _write(restic, files, layer_ids)


def record_packs(restic: Restic, packs: Collection[str]) -> None:
    """Read the archives and layers that have data in these damaged pack files, and record those that are affected."""
    try:
        pieces = Pieces(restic)
        stored = restic.unscoped.snapshots(catalog.TAG, layers.TAG)
        recorded = {backup.id: catalog.damaged_archives(stored, backup) for backup in catalog.summaries(stored)}
        broken = []
        for snapshot in pieces.suspects(stored, packs):
            users = _archives([snapshot, *_users(stored, {layers.id_of(snapshot)})])
            is_news = any(not files <= recorded.get(backup_id, files) for backup_id, files in users.items())
            if is_news and _is_damaged(restic, pieces, snapshot):
                broken.append(snapshot)
    except BackupError as error:
        restic.warn(f"the list may not show all damaged backups, because the search for them failed: {error}")
    else:
        record_snapshots(restic, broken)


def _is_damaged(restic: Restic, pieces: Pieces, snapshot: Document) -> bool:
    file = PureWindowsPath(snapshot["paths"][0]).name
    try:
        if pieces.lacks_pieces(snapshot["id"], file):
            return True
        with restic.download(snapshot["id"], file) as stream:
            while stream.read(CHUNK):
                pass
    except LostDataError:
        return True
    return False


def _users(stored: Sequence[Document], layer_ids: set[str]) -> list[Document]:
    return [snapshot for snapshot in stored if layers.needed_by([snapshot]) & layer_ids]


def _archives(snapshots: Iterable[Document]) -> dict[str, set[str]]:
    """By backup ID: the names of the archives among these snapshots."""
    files = defaultdict[str, set[str]](set)
    for snapshot in snapshots:
        if backup_id := tags_of(snapshot).get("backup"):
            files[backup_id].update(catalog.archives_of([snapshot], backup_id))
    return files


def _write(restic: Restic, files: Mapping[str, set[str]], layer_ids: set[str], intact_status: str = "") -> None:
    restic = restic.unscoped
    try:
        stored = restic.snapshots(catalog.TAG)
        damaged = _archives(_users(stored, layer_ids))
        for backup_id, names in files.items():
            damaged[backup_id] = damaged.get(backup_id, set()) | names
        by_changes = defaultdict[tuple[str, ...], list[str]](list)
        for snapshot in stored:
            tags = tags_of(snapshot)
            if "status" not in tags or tags["backup"] not in damaged:
                continue
            if changes := _tag_changes(snapshot, damaged[tags["backup"]], intact_status):
                by_changes[changes].append(snapshot["id"])
        for changes, snapshot_ids in by_changes.items():
            restic.check_writable()
            restic.run("tag", *changes, *snapshot_ids)
            if any(each["id"] in snapshot_ids for each in restic.snapshots(catalog.TAG)):
                raise BackupError("restic could not change its tags")  # it exits with 0 then
    except BackupError as error:
        subject = f"backup {min(files)}" if files else "a backup"
        verdict = "damaged" if layer_ids or any(files.values()) else "intact"
        restic.warn(
            f"{subject} could not be marked as {verdict}, so its status in the list is wrong until you verify it "
            f"again: {error}"
        )


def _tag_changes(snapshot: Document, files: Collection[str], intact_status: str) -> tuple[str, ...]:
    """The flags for `restic tag`."""
    current = {tag for tag in snapshot["tags"] if tag.startswith(("status=", f"{DAMAGED_TAG}="))}
    if not files and f"status={DAMAGED}" not in current:  # there is no record of damage to remove
        return ()
    wanted = {f"status={DAMAGED if files else intact_status}", *(f"{DAMAGED_TAG}={file}" for file in files)}
    if not intact_status:
        if current == {f"status={DAMAGED}"}:  # an earlier version's record, which stands for all archives
            return ()
        wanted |= {tag for tag in current if tag.startswith(f"{DAMAGED_TAG}=")}
    removed = [f"--remove={tag}" for tag in sorted(current - wanted)]
    added = [f"--add={tag}" for tag in sorted(wanted - current)]
    return (*removed, *added)
