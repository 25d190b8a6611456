"""Defines the format of backups, and lists and reads them.

A backup is a set of restic snapshots with the tag `backup=ID`. Each holds one tar archive:

    pvc-….tar      a volume, or in format 2 the index of a volume's `layers`
    images.tar     the cluster's own images, as `steer image save` writes them
    cluster.tar    backup.json (the `Manifest`), state.snapshot, pki/ and objects.json

`cluster.tar` is stored last and atomically, and its manifest has the checksums of the other archives. A backup that was
interrupted has no `cluster.tar`, so it is never listed or restored. A backup is damaged if its snapshots hold fewer
bytes than its tag `size` says: an archive was deleted with restic, or an earlier version was killed while it stored
`cluster.tar`. It is also damaged if a layer is missing, or a read has shown damage: `damagerecords` then sets the tag
`status`, which earlier versions read, and names each damaged archive in a tag `damaged`.

Backups are sorted by their tag `order`: the time in seconds, but always more than that of the backups before. So a backup
with a wrong date neither stays the latest, nor is pruned as the oldest.

A backup is partial if it lacks something, or has a live copy that its claim does not accept. The tag `live` counts a
backup's live copies, and the tags `live.VOLUME` name them. Earlier versions tagged such a backup as complete, so take the
status from `savedcopies.History`, which corrects that.
"""

from __future__ import annotations

import hashlib
import io
import tarfile
from collections import Counter
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import takewhile
from pathlib import PureWindowsPath
from typing import Any, Final, NamedTuple

import msgspec

from steersman.clock import parse_time
from steersman.document import Document
from steersman_common.volumes import stamps
from steersman_storage.backup.contents import extraction, layers
from steersman_storage.backup.contents.smallarchives import archive_of, files_in
from steersman_storage.backup.repository.restic import BackupError, LostDataError, Restic, Upload
from steersman_storage.volumes.transfer import CHUNK, Progress

# A backup has the lowest format that its archives allow. Add one when their meaning changes, and keep reading the others.
PLAIN_FORMAT, LAYERED_FORMAT = 1, 2
TAG: Final = "steersman"
CLUSTER_FILE: Final = "cluster.tar"
MANIFEST, STATE, OBJECTS, PKI = "backup.json", "state.snapshot", "objects.json", "pki"
COMPLETE, PARTIAL, DAMAGED = "Complete", "Partial", "Damaged"
UNKNOWN: Final = "Unknown"  # never stored: the status of a backup that could not be opened to look for live copies
LACKS_ONLY_VOLUMES: Final = "lacks=volumes"  # tag of a partial backup that has all objects and images
DAMAGED_TAG: Final = "damaged"
LIVE_TAG: Final = "live"
TOTAL_TAG: Final = "total"  # like `size`, but with the files in layers
MAX_LIVE_TAGS: Final = 200  # more might not fit into a command line, so such a backup gets none and has to be opened
LIVE, SHARED, ACCEPTED = "live", "shared", "accepted"  # the kinds of live copies
LATEST: Final = "latest"
ID_TIME: Final = "%Y%m%d-%H%M%S"  # an ID begins with the time in UTC


class DamagedError(BackupError):
    """An archive of a backup is missing, truncated or corrupt. A repository that does not answer is another error.

    `layer` is the ID of the layer that has the damage, if it is in one.
    """

    def __init__(self, backup_id: str, file: str, reason: str, layer: str = "") -> None:
        super().__init__(f"{file} of backup {backup_id} is damaged ({reason})")
        self.backup_id = backup_id
        self.file = file
        self.reason = reason
        self.layer = layer


class Stream(NamedTuple):
    """A stored tar archive from which a copy takes entries: a layer, or the copy's one plain archive.

    Attributes:
        snapshot: "" if it was deleted.
        sha256: "" if it is unknown.
        files: the regular files that the index lists for it.
        is_whole: whether the copy takes all of its entries, and not only `files`.
    """

    snapshot: str
    file: str
    size: int
    sha256: str
    layer: str = ""
    files: Sequence[stamps.File] = ()
    is_whole: bool = True

    @property
    def names(self) -> list[bytes]:
        return [file.name for file in self.files]


class Part(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """One archive in the repository. `added` is the number of its bytes that were new to the repository.

    If it has an `index_size`, the file is an index with that size and checksum, and `size` estimates the whole copy.
    """

    snapshot: str
    file: str
    size: int
    sha256: str
    added: int
    index_size: int = 0


class SavedVolume(msgspec.Struct, frozen=True, rename="camel"):
    """A volume in a backup. `claim` is "namespace/name". `live_reason` says why it is not a consistent copy."""

    name: str
    claim: str
    node: str
    part: Part
    live_reason: str = ""
    lineage: str = ""  # see `steersman_common.volumes.lineage`; "": unknown
    live_accepted: bool = False  # whether the claim accepted live copies

    @property
    def may_be_torn(self) -> bool:
        """Whether this is a live copy that its claim has not accepted."""
        return bool(self.live_reason) and not self.live_accepted

    @property
    def liveness(self) -> str:
        """The kind of live copy that this is; "" if it is consistent."""
        if not self.live_reason:
            return ""
        if self.live_accepted:
            return ACCEPTED
        return LIVE if self.node else SHARED


class TrashedData(msgspec.Struct, frozen=True, rename="camel"):
    """A volume that was in the trash. A backup does not have its data, but pruning must know that it existed."""

    name: str
    claim: str
    data_id: str


class Omission(msgspec.Struct, frozen=True):
    """Something that a backup lacks. Restores look entries up by `what`, so its wording is part of the stored format."""

    what: str
    reason: str


class Manifest(msgspec.Struct, rename="camel"):
    """The table of contents of a backup.

    `skipped` lists the items that cannot be backed up at all, and `failed` those that should have been saved.
    """

    id: str
    cluster: str
    time: str
    version: str
    format: int = PLAIN_FORMAT
    volumes: list[SavedVolume] = []
    image_names: list[str] = []
    images: Part | None = None
    skipped: list[Omission] = []
    failed: list[Omission] = []
    cluster_uid: str = ""  # the UID of kube-system, which tells apart clusters that have the same name
    trash: list[TrashedData] = []

    @property
    def is_partial(self) -> bool:
        return bool(self.failed) or any(volume.may_be_torn for volume in self.volumes)

    @property
    def status(self) -> str:
        return PARTIAL if self.is_partial else COMPLETE

    @property
    def parts(self) -> list[Part]:
        return [*(volume.part for volume in self.volumes), *([self.images] if self.images else [])]

    def volume(self, name: str) -> SavedVolume | None:
        return next((volume for volume in self.volumes if volume.name == name), None)


class Summary(msgspec.Struct, frozen=True):
    """A backup's summary, read from the tags of its last restic snapshot."""

    id: str
    cluster: str
    time: str
    status: str
    volumes: int
    size: int
    snapshot: str
    cluster_uid: str = msgspec.field(default="", name="clusterUid")


@dataclass(frozen=True)
class Backup:
    """An opened backup.

    Attributes:
        files: the other files of `cluster.tar`, by name.
        is_default: the user named no backup, so items that this backup failed to save may come from an older backup.
        snapshots: the restic snapshot of each archive. After `restic copy`, these differ from the IDs in the manifest.
    """

    restic: Restic
    manifest: Manifest
    files: Mapping[str, bytes]
    is_default: bool = False
    snapshots: Mapping[str, str] = field(default_factory=dict)

    @cached_property
    def objects(self) -> list[Document]:
        return msgspec.json.decode(self.files[OBJECTS])

    def document_of(self, saved: SavedVolume) -> Document:
        """The PersistentVolume whose data was saved."""
        wanted = ("v1", "PersistentVolume", saved.name)
        return next(d for d in self.objects if (d["apiVersion"], d["kind"], d["metadata"]["name"]) == wanted)

    @cached_property
    def _layer_snapshots(self) -> dict[str, str]:
        return {layers.id_of(snapshot): snapshot["id"] for snapshot in self.restic.unscoped.snapshots(layers.TAG)}

    def read(self, part: Part) -> Generator[bytes, None, None]:
        """Yield an archive's bytes, or those of one archive with the files of all of its layers.

        Raises DamagedError, at the latest after the last byte, or another BackupError.
        """
        for stream in self.streams(part):
            with closing(self.download(part, stream)) as chunks:
                try:
                    yield from chunks if stream.is_whole else extraction.entries(chunks, stream.names)
                except ValueError as error:
                    raise DamagedError(self.manifest.id, part.file, str(error)) from None

    def streams(self, part: Part) -> list[Stream]:
        """Return where an archive's files are stored. Raises DamagedError if its index is damaged, or BackupError.

        The backup's own layer comes last, so that its directories get their owners and times after all files.
        """
        snapshot = self.snapshots.get(part.file, "") if self.snapshots else part.snapshot
        stored = Stream(snapshot, part.file, part.size, part.sha256)
        if not part.index_size:
            return [stored]
        try:
            index = layers.decode(b"".join(self.download(part, stored)))
        except ValueError as error:
            raise DamagedError(self.manifest.id, part.file, str(error)) from None
        return [self.layer_stream(layer, is_whole=layer is index[-1]) for layer in index]

    def layer_stream(self, layer: layers.Layer, *, is_whole: bool) -> Stream:
        snapshot = self._layer_snapshots.get(layer.id, "")
        return Stream(snapshot, layers.file_of(layer.id), layer.size, layer.sha256, layer.id, layer.files, is_whole)

    def download(self, part: Part, stream: Stream) -> Generator[bytes, None, None]:
        """Yield the bytes of one of an archive's streams. restic checks each piece before it is yielded.

        Raises DamagedError, at the latest after the last byte, or another BackupError.
        """

        def damaged(reason: str) -> DamagedError:
            return DamagedError(self.manifest.id, part.file, reason, stream.layer)

        if not stream.snapshot:
            raise damaged(f"{f'its layer {stream.layer}' if stream.layer else 'it'} was deleted from the repository")
        digest = hashlib.sha256()
        try:
            with self.restic.download(stream.snapshot, stream.file) as output:
                while chunk := output.read(CHUNK):
                    digest.update(chunk)
                    yield chunk
        except LostDataError as error:
            raise damaged(str(error)) from None
        if stream.sha256 and digest.hexdigest() != stream.sha256:
            raise damaged("its checksum does not match")

    def older(self, file: str) -> Iterator[Backup]:
        """The same cluster's older backups that have this archive, newest first. Raises BackupError."""
        restic_snapshots, backups = inventory(self.restic)
        for summary in reversed(list(takewhile(lambda summary: summary.id != self.manifest.id, backups))):
            same_cluster = summary.cluster == self.manifest.cluster and summary.cluster_uid in (
                "",
                self.manifest.cluster_uid,
            )
            if same_cluster and summary.status != DAMAGED and file in archives_of(restic_snapshots, summary.id):
                yield open_listed(self.restic, summary, restic_snapshots)


class PartWriter(io.RawIOBase):
    """Writes an archive to the repository. `part` describes it after `writing` has ended."""

    def __init__(self, upload: Upload, file: str, progress: Progress, check_room: Callable[[int], None]) -> None:
        self._check_room = check_room
        self._upload = upload
        self._file = file
        self._progress = progress
        self._digest = hashlib.sha256()
        self._size = 0
        self.known_sha256 = ""

    def write(self, data: Any) -> int:
        self._digest.update(data)
        return self.write_unhashed(data)

    def write_unhashed(self, data: Any) -> int:
        """Write data whose checksum the caller computes anyway, and stores in `known_sha256` at the end."""
        self._check_room(self._size + len(data))
        self._upload.stream.write(data)
        self._size += len(data)
        self._progress.advance(len(data))
        return len(data)

    @property
    def part(self) -> Part:
        sha256 = self.known_sha256 or self._digest.hexdigest()
        return Part(self._upload.snapshot, self._file, self._size, sha256, self._upload.added)


@contextmanager
def writing(restic: Restic, manifest: Manifest, file: str, progress: Progress, *tags: str) -> Iterator[PartWriter]:
    """Add an archive to a backup."""
    tags = (TAG, f"backup={manifest.id}", f"cluster-uid={manifest.cluster_uid}", *tags)
    with restic.upload(file, manifest.cluster, tags, atomic=file == CLUSTER_FILE) as upload:
        yield PartWriter(upload, file, progress, restic.check_room)


def finish(
    restic: Restic,
    manifest: Manifest,
    files: Mapping[str, bytes],
    progress: Progress,
    *,
    lacks_only_volumes: bool = False,
    stored: Sequence[Document] | None = None,
) -> Part:
    """Store `cluster.tar`, which makes the backup visible. `stored` has the earlier backups' snapshots, if they are known."""
    archive = archive_of({MANIFEST: msgspec.json.encode(manifest), **files})
    size = sum(part.index_size or part.size for part in manifest.parts) + len(archive)
    tags = [f"time={manifest.time}", f"status={manifest.status}", f"volumes={len(manifest.volumes)}", f"size={size}"]
    tags += [f"{TOTAL_TAG}={sum(part.size for part in manifest.parts) + len(archive)}"]
    if stored is None:
        stored = restic.unscoped.snapshots(TAG)
    earlier = (_order(s) + 1 for s in stored if s["hostname"] == manifest.cluster and "status" in tags_of(s))
    tags += [f"order={max([int(parse_time(manifest.time).timestamp()), *earlier])}"]
    tags += [LACKS_ONLY_VOLUMES] if lacks_only_volumes else []
    live = [f"{LIVE_TAG}.{volume.name}={volume.liveness}" for volume in manifest.volumes if volume.liveness]
    tags += [f"{LIVE_TAG}={len(live)}", *live] if len(live) <= MAX_LIVE_TAGS else []
    with writing(restic, manifest, CLUSTER_FILE, progress, *tags) as writer:
        writer.write(archive)
    return writer.part


def tags_of(snapshot: Document) -> dict[str, str]:
    return dict(tag.split("=", 1) for tag in snapshot.get("tags") or () if "=" in tag)


def _order(snapshot: Document) -> int:
    tags = tags_of(snapshot)
    return int(tags.get("order") or parse_time(tags["time"]).timestamp())


def archives_of(restic_snapshots: Sequence[Document], backup_id: str) -> dict[str, str]:
    """The snapshot IDs of a backup's archives, by file name. The backup may have been made on Windows."""
    backup_snapshots = (snapshot for snapshot in restic_snapshots if tags_of(snapshot).get("backup") == backup_id)
    return {PureWindowsPath(snapshot["paths"][0]).name: snapshot["id"] for snapshot in backup_snapshots}


def damaged_archives(restic_snapshots: Sequence[Document], summary: Summary) -> set[str]:
    """The names of a backup's damaged archives. That is all of them if the backup cannot be opened, or none is named."""
    if summary.status != DAMAGED:
        return set()
    tags = next(snapshot["tags"] for snapshot in restic_snapshots if snapshot["id"] == summary.snapshot)
    named = {tag.partition("=")[2] for tag in tags if tag.startswith(f"{DAMAGED_TAG}=")}
    if named and CLUSTER_FILE not in named:
        return named
    return named | set(archives_of(restic_snapshots, summary.id))


def summaries(restic_snapshots: Sequence[Document]) -> list[Summary]:
    """The finished backups among restic's snapshots, oldest first."""
    finished = {}  # by ID, because an interrupted `restic tag` leaves a snapshot twice
    for snapshot in restic_snapshots:
        if "status" in (tags := tags_of(snapshot)):
            finished[tags["backup"]] = (snapshot, tags)
    return [
        Summary(
            tags["backup"],
            snapshot["hostname"],
            tags["time"],
            tags["status"],
            int(tags["volumes"]),
            int(tags.get(TOTAL_TAG, tags["size"])),
            snapshot["id"],
            tags.get("cluster-uid", ""),
        )
        for snapshot, tags in sorted(finished.values(), key=lambda pair: (_order(pair[0]), pair[0]["time"]))
    ]


def lacking_layers(stored: Sequence[Document]) -> set[str]:
    """The backups that need a layer which is not among these snapshots."""
    present = set(map(layers.id_of, stored))
    return {tags_of(snapshot).get("backup", "") for snapshot in stored if layers.needed_by([snapshot]) - present}


def inventory(restic: Restic, stored: Sequence[Document] | None = None) -> tuple[list[Document], list[Summary]]:
    """Restic's snapshots, without the layers, and the backups among them. `stored` has all snapshots, if they are known."""
    if stored is None:
        stored = restic.snapshots()
    restic_snapshots = restic.select(stored, TAG)
    sizes = restic.sizes(TAG, [snapshot["id"] for snapshot in restic_snapshots])
    present, expected = Counter[str](), Counter[str]()
    for snapshot in restic_snapshots:
        tags = tags_of(snapshot)
        present[tags.get("backup", "")] += sizes[snapshot["id"]]
        if "status" in tags:
            expected[tags["backup"]] = int(tags["size"])
    damaged = set(expected - present)
    damaged |= lacking_layers([*restic_snapshots, *restic.unscoped.select(stored, layers.TAG)])
    return restic_snapshots, [
        msgspec.structs.replace(backup, status=DAMAGED) if backup.id in damaged else backup
        for backup in summaries(restic_snapshots)
    ]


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
    """Read the manifest and the small files of the backup with this ID, or of the latest. Raises BackupError."""
    if name != LATEST:
        restic_snapshots = restic.snapshots(TAG)
        return open_listed(restic, select(summaries(restic_snapshots), name), restic_snapshots)
    restic_snapshots, backups = inventory(restic)
    while _is_unusable(restic_snapshots, select(backups, LATEST)) and len(backups) > 1:
        restic.warn(f"backup {backups.pop().id} is damaged, so an older backup is used")
    latest = backups[-1]
    earlier = next((b for b in reversed(backups) if b.cluster_uid != latest.cluster_uid and b.status != DAMAGED), None)
    if earlier and len({inspected(restic, backup, restic_snapshots).cluster_uid for backup in (earlier, latest)}) > 1:
        message = (
            f"the repository also has backups of another cluster named {latest.cluster}, the newest being {earlier.id}"
        )
        if earlier.volumes and not latest.volumes:  # probably a lost cluster and its empty replacement
            raise BackupError(f"{message}. The latest backup, {latest.id}, has no volumes: give one of these IDs")
        restic.warn(message)
    return replace(open_listed(restic, latest, restic_snapshots), is_default=True)


def _is_unusable(restic_snapshots: Sequence[Document], summary: Summary) -> bool:
    """Whether a backup's damage goes beyond the copies of some volumes, which a restore passes over one by one."""
    return any(not file.startswith("pvc-") for file in damaged_archives(restic_snapshots, summary))


def inspected(restic: Restic, summary: Summary, restic_snapshots: Sequence[Document]) -> Summary:
    """Fill in the cluster UID of a backup that an earlier version made, or mark the backup as damaged.

    The backup has to be opened, because its tags have neither a UID nor an exact size.
    """
    if summary.cluster_uid:
        return summary
    try:
        return msgspec.structs.replace(
            summary, cluster_uid=cluster_uid(open_listed(restic, summary, restic_snapshots).objects)
        )
    except DamagedError:
        return msgspec.structs.replace(summary, status=DAMAGED)


def cluster_uid(objects: Sequence[Document]) -> str:
    """The UID of the namespace kube-system among a cluster's objects."""
    namespaces = (document["metadata"] for document in objects if document["kind"] == "Namespace")
    return next((metadata["uid"] for metadata in namespaces if metadata["name"] == "kube-system"), "")


def open_listed(restic: Restic, summary: Summary, restic_snapshots: Sequence[Document]) -> Backup:
    try:
        with restic.download(summary.snapshot, CLUSTER_FILE) as stream:
            content = stream.read()
        files = files_in(content)
        if msgspec.json.decode(files[MANIFEST])["format"] > LAYERED_FORMAT:
            raise BackupError(f"backup {summary.id} was made by a newer version: upgrade steer to read it")
        manifest = msgspec.json.decode(files.pop(MANIFEST), type=Manifest)
        return Backup(restic, manifest, files, snapshots=archives_of(restic_snapshots, summary.id))
    except (LostDataError, tarfile.TarError, KeyError, msgspec.MsgspecError) as error:
        raise DamagedError(summary.id, CLUSTER_FILE, str(error)) from None
