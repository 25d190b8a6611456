"""What a backup consists of, and finding, verifying and pruning backups.

A backup is a set of restic snapshots with the tag `backup=ID`. Each holds one tar archive:

    pvc-….tar      a volume
    images.tar     the cluster's own images, as `steer image save` writes them
    cluster.tar    backup.json (the `Manifest`), state.snapshot, pki/ and objects.json

`cluster.tar` is stored last, and its manifest has the checksums of the others. A backup that was interrupted has none,
so it is never listed or restored.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import io
import tarfile
import tempfile
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman import snapshots
from steersman._backup.restic import BackupError, Restic, Upload
from steersman._volumes.transfer import CHUNK, Progress

Document = dict[str, Any]

FORMAT: Final = 1  # raise it when the meaning of the archives changes, and keep reading the older ones
TAG: Final = "steersman"
CLUSTER_FILE: Final = "cluster.tar"
MANIFEST, STATE, OBJECTS, PKI = "backup.json", "state.snapshot", "objects.json", "pki"
COMPLETE, PARTIAL = "Complete", "Partial"
LATEST: Final = "latest"
ID_TIME: Final = "%Y%m%d-%H%M%S"  # an ID begins with the time in UTC
ABANDONED_AFTER: Final = dt.timedelta(
    days=2
)  # the archives of a younger backup without a manifest may still be growing


class Part(msgspec.Struct, frozen=True, rename="camel"):
    """One archive in the repository. `added`: the bytes of it that the repository did not have yet."""

    snapshot: str
    file: str
    size: int
    sha256: str
    added: int


class SavedVolume(msgspec.Struct, frozen=True, rename="camel"):
    """A volume in a backup. `claim` is "namespace/name". `live_reason` says why it is not a point-in-time copy."""

    name: str
    claim: str
    node: str
    part: Part
    live_reason: str = ""


class Omission(msgspec.Struct, frozen=True):
    """Something that a backup lacks."""

    what: str
    reason: str


class Manifest(msgspec.Struct, rename="camel"):
    """The contents of a backup. `skipped` cannot be backed up at all; `failed` makes the backup partial."""

    id: str
    cluster: str
    time: str
    version: str
    format: int = FORMAT
    volumes: list[SavedVolume] = []
    image_names: list[str] = []
    images: Part | None = None
    skipped: list[Omission] = []
    failed: list[Omission] = []

    @property
    def status(self) -> str:
        return PARTIAL if self.failed else COMPLETE

    @property
    def parts(self) -> list[Part]:
        return [*(volume.part for volume in self.volumes), *([self.images] if self.images else [])]


class Summary(msgspec.Struct, frozen=True):
    """What the tags of a backup's last restic snapshot say about it."""

    id: str
    cluster: str
    time: str
    status: str
    volumes: int
    size: int
    snapshot: str


@dataclass(frozen=True)
class Backup:
    """An opened backup: its manifest, and the other files of `cluster.tar` by name."""

    restic: Restic
    manifest: Manifest
    files: Mapping[str, bytes]

    @cached_property
    def objects(self) -> list[Document]:
        return msgspec.json.decode(self.files[OBJECTS])

    def read(self, part: Part) -> Generator[bytes, None, None]:
        """The bytes of an archive. Raises BackupError after the last of them if they are not those that were saved."""
        digest = hashlib.sha256()
        with self.restic.download(part.snapshot, part.file) as stream:
            while chunk := stream.read(CHUNK):
                digest.update(chunk)
                yield chunk
        if digest.hexdigest() != part.sha256:
            raise BackupError(f"{part.file} of backup {self.manifest.id} is damaged: restore another backup")


class PartWriter(io.RawIOBase):
    """Writes an archive to the repository. `part` describes it after `writing` has ended."""

    def __init__(self, upload: Upload, file: str, progress: Progress) -> None:
        self._upload = upload
        self._file = file
        self._progress = progress
        self._digest = hashlib.sha256()
        self._size = 0

    def write(self, data: Any) -> int:
        self._upload.stream.write(data)
        self._digest.update(data)
        self._size += len(data)
        self._progress.advance(len(data))
        return len(data)

    @property
    def part(self) -> Part:
        return Part(self._upload.snapshot, self._file, self._size, self._digest.hexdigest(), self._upload.added)


@contextmanager
def writing(restic: Restic, manifest: Manifest, file: str, progress: Progress, *tags: str) -> Iterator[PartWriter]:
    """Add an archive to a backup."""
    with restic.upload(file, manifest.cluster, (TAG, f"backup={manifest.id}", *tags)) as upload:
        yield PartWriter(upload, file, progress)


def finish(restic: Restic, manifest: Manifest, files: Mapping[str, bytes], progress: Progress) -> Part:
    """Store `cluster.tar`, which makes the backup visible."""
    size = sum(part.size for part in manifest.parts) + sum(map(len, files.values()))
    tags = (f"time={manifest.time}", f"status={manifest.status}", f"volumes={len(manifest.volumes)}", f"size={size}")
    with (
        writing(restic, manifest, CLUSTER_FILE, progress, *tags) as writer,
        tarfile.open(fileobj=writer, mode="w|") as tar,
    ):
        for name, content in {MANIFEST: msgspec.json.encode(manifest), **files}.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o600
            tar.addfile(entry, io.BytesIO(content))
    return writer.part


def _tags(snapshot: Document) -> dict[str, str]:
    return dict(tag.split("=", 1) for tag in snapshot.get("tags") or () if "=" in tag)


def summaries(restic_snapshots: Sequence[Document]) -> list[Summary]:
    """The finished backups among restic's snapshots, oldest first."""
    finished = [
        Summary(
            tags["backup"],
            snapshot["hostname"],
            tags["time"],
            tags["status"],
            int(tags["volumes"]),
            int(tags["size"]),
            snapshot["id"],
        )
        for snapshot in sorted(restic_snapshots, key=lambda snapshot: snapshot["time"])
        if "status" in (tags := _tags(snapshot))
    ]
    return sorted(finished, key=lambda summary: summary.time)


def select(backups: Sequence[Summary], name: str) -> Summary:
    """The backup with this ID, or the latest. Raises BackupError."""
    if not backups:
        raise BackupError("the repository has no backups: `steer backup create` makes one")
    if name != LATEST:
        match = next((backup for backup in backups if backup.id == name), None)
        if match is None:
            raise BackupError(f'the repository has no backup "{name}": `steer backup list` shows the IDs')
        return match
    if len(clusters := sorted({backup.cluster for backup in backups})) > 1:
        raise BackupError(
            f"the repository has backups of the clusters {', '.join(clusters)}: give an ID from `steer backup list`"
        )
    return backups[-1]


def open_backup(restic: Restic, name: str) -> Backup:
    """Read the manifest and the small files of a backup. Raises BackupError."""
    summary = select(summaries(restic.snapshots(TAG)), name)
    with restic.download(summary.snapshot, CLUSTER_FILE) as stream:
        content = stream.read()
    try:
        with tarfile.open(fileobj=io.BytesIO(content)) as tar:
            files = {entry.name: file.read() for entry in tar if (file := tar.extractfile(entry))}
        if msgspec.json.decode(files[MANIFEST])["format"] > FORMAT:
            raise BackupError(f"backup {summary.id} was made by a newer version: upgrade steer to read it")
        return Backup(restic, msgspec.json.decode(files.pop(MANIFEST), type=Manifest), files)
    except (tarfile.TarError, KeyError, msgspec.MsgspecError) as error:
        raise BackupError(f"backup {summary.id} is damaged ({error!r}): restore another backup") from None


def verify(backup: Backup, progress: Progress) -> list[Omission]:
    """Check the repository's structure, and read every archive of a backup. Returns what is damaged."""
    damaged = []
    progress.begin("checking the repository")
    try:
        backup.restic.run("check", "--no-lock")  # its exclusive lock would make a running backup fail
    except BackupError as error:
        damaged.append(Omission("the repository", str(error)))
    for part in backup.manifest.parts:
        progress.begin(f"reading {part.file}", part.size)
        try:
            for chunk in backup.read(part):
                progress.advance(len(chunk))
        except BackupError as error:
            damaged.append(Omission(part.file, str(error)))
    if STATE in backup.files:
        with tempfile.TemporaryDirectory() as directory:
            (path := Path(directory, STATE)).write_bytes(backup.files[STATE])
            try:
                snapshots.verify(path)
            except snapshots.SnapshotFileError as error:
                damaged.append(Omission(STATE, str(error)))
    return damaged


def expired(restic_snapshots: Sequence[Document], keep: int, now: dt.datetime) -> dict[str, list[str]]:
    """The backups to delete, each with the IDs of its restic snapshots.

    Of each cluster, the newest `keep` complete backups stay, and every partial backup that is newer than the oldest of
    them. So a series of failures never pushes out the good backups.
    """
    backups, expired_ids = summaries(restic_snapshots), set()
    for cluster in {backup.cluster for backup in backups}:
        own = [backup for backup in backups if backup.cluster == cluster]
        complete = [index for index, backup in enumerate(own) if backup.status == COMPLETE]
        if len(complete) >= keep:
            expired_ids |= {backup.id for backup in own[: complete[-keep]]}
    finished, cutoff = {backup.id for backup in backups}, (now - ABANDONED_AFTER).strftime(ID_TIME)
    result: dict[str, list[str]] = {}
    for snapshot in restic_snapshots:
        backup_id = _tags(snapshot).get("backup", "")
        if backup_id in expired_ids or (backup_id and backup_id not in finished and backup_id < cutoff):
            result.setdefault(backup_id, []).append(snapshot["id"])
    return result


def prune(restic: Restic, keep: int, now: dt.datetime, *, dry_run: bool) -> list[str]:
    """Delete the expired backups and free their space. Returns their IDs."""
    restic_snapshots = restic.snapshots(TAG)
    doomed = expired(restic_snapshots, keep, now)
    if doomed and not dry_run:
        restic.run("unlock")  # removes only the locks of processes that are gone
        # Manifests first: if this is interrupted, no listed backup lacks its archives.
        manifests = [backup.snapshot for backup in summaries(restic_snapshots) if backup.id in doomed]
        archives = [snapshot for group in doomed.values() for snapshot in group if snapshot not in manifests]
        ordered = manifests + archives
        for start in range(0, len(ordered), 400):  # a command line is limited in length
            restic.run("forget", *ordered[start : start + 400])
        restic.run("prune")
    return sorted(doomed)
