"""The restic repository of a history. It is read with restic and tar alone, and each archive is unpacked."""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from tests.e2e.datahistories import contents
from tests.e2e.datahistories.copies import Copy
from tests.e2e.datahistories.promises import Saved
from tests.support.restic import create_repository

PARALLEL_DUMPS = 8
DAMAGED_OFFSET = 20  # in a pack: the first blob's data, after its nonce


class Archive(NamedTuple):
    """A volume in a backup. `is_live` is what the backup itself records, and `tree` is restic's ID of the new contents."""

    label: str
    is_live: bool
    tree: str
    layers: int


class Backup(NamedTuple):
    """`claims` has the saved contents of each claim, and `archives` has each volume, also those without a claim."""

    id: str
    is_complete: bool
    claims: dict[str, str]
    archives: dict[str, Archive]

    @property
    def labels(self) -> set[str]:
        return {archive.label for archive in self.archives.values()}

    @property
    def live(self) -> set[str]:
        return {archive.label for archive in self.archives.values() if archive.is_live}

    def volume_with(self, label: str) -> str:
        return next(volume for volume, archive in self.archives.items() if archive.label == label)


def _layer_ids(snapshot: Mapping) -> list[str]:
    """The layers that an archive needs, with its own last. A plain archive has none."""
    tags = [tag.removeprefix("layers=") for tag in snapshot["tags"] if tag.startswith("layers=")]
    return tags[0].split(".") if tags else []


class Repository:
    """A repository that the history's cluster and its rehearsals share.

    Attributes:
        backups: the cluster's finished backups by ID, oldest first.
        rehearsed: those of its rehearsals.
        unreadable: the archives that restic cannot read, as a backup's ID and a volume.
        is_readable: False while the user has the wrong password.
    """

    def __init__(self, directory: Path, path: Path) -> None:
        self._directory = directory
        self._path = path
        self._files: set[Path] = set()
        self._snapshots: dict[str, dict[str, Mapping]] = {}  # by backup and by the name of the archive
        self._layer_trees: dict[str, str] = {}  # by the layer's ID
        self._damaged_pack: Path | None = None
        self.backups: dict[str, Backup] = {}
        self.rehearsed: dict[str, Backup] = {}
        self.unreadable: set[tuple[str, str]] = set()
        self.is_readable = True
        create_repository(path, "secret")
        owner = path.parent.stat()  # a member, if it makes scheduled backups
        for file in (path, *path.rglob("*")):
            os.chown(file, owner.st_uid, owner.st_gid)

    @property
    def environment(self) -> dict[str, str]:
        return {
            "RESTIC_REPOSITORY": str(self._path),
            "RESTIC_PASSWORD": "secret" if self.is_readable else "mistyped",
            "RESTIC_CACHE_DIR": str(self._directory / "cache"),
        }

    @property
    def is_damaged(self) -> bool:
        return self._damaged_pack is not None

    @property
    def intact(self) -> list[Saved]:
        """The copies with data in the backups of all clusters."""
        return [
            Saved(backup.id, archive.label, archive.is_live)
            for backup in (*self.backups.values(), *self.rehearsed.values())
            for volume, archive in backup.archives.items()
            if (backup.id, volume) not in self.unreadable and archive.label not in contents.NO_DATA
        ]

    @property
    def stored(self) -> set[str]:
        return {copy.label for copy in self.intact if copy.backup in self.backups}

    def read(self, volumes: Mapping[str, Copy], *, is_rehearsal: bool = False) -> list[Backup]:
        """Bring the attributes up to date, and return the new backups. `volumes` has the volume of each claim."""
        earlier = self._files
        self._files = {*self._path.glob("snapshots/*"), *self._path.glob("index/*"), *self._path.glob("data/*/*")}
        if self._files == earlier:
            return []
        self._snapshots = {}
        for snapshot in json.loads(self._restic("snapshots", "--json", "--tag=steersman")) or []:
            (tag,) = (tag for tag in snapshot["tags"] if tag.startswith("backup="))
            archives = self._snapshots.setdefault(tag.removeprefix("backup="), {})
            archives[PurePosixPath(snapshot["paths"][0]).stem] = snapshot
        layers = json.loads(self._restic("snapshots", "--json", "--tag=steersman-layer")) or []
        self._layer_trees = {PurePosixPath(layer["paths"][0]).stem: layer["tree"] for layer in layers}
        finished = [name for name, archives in self._snapshots.items() if "cluster" in archives]
        new = [self._unpack(name, volumes) for name in finished if name not in self.backups | self.rehearsed]
        (self.rehearsed if is_rehearsal else self.backups).update({backup.id: backup for backup in new})
        self.backups = {name: backup for name, backup in self.backups.items() if name in finished}
        self.rehearsed = {name: backup for name, backup in self.rehearsed.items() if name in finished}
        if self.is_damaged or earlier - self._files:
            self._find_unreadable()
        return new

    def _unpack(self, name: str, volumes: Mapping[str, Copy]) -> Backup:
        snapshots = self._snapshots[name]
        dumps = self._dump_all([(name, archive) for archive in snapshots if archive != "images"])
        with tarfile.open(fileobj=io.BytesIO(dumps[name, "cluster"])) as tar:
            manifest = json.load(tar.extractfile("backup.json"))
        archives = {}
        for saved in manifest["volumes"]:
            volume = saved["name"]
            if (name, volume) in dumps:
                label = contents.of_archive(dumps[name, volume])
            else:  # restic does not store a blob again, even if its pack is damaged
                assert self.is_damaged, f"restic cannot read {volume} of the new backup {name}"
                label = next(copy.contents for copy in volumes.values() if copy.name == volume)
            layer_ids = _layer_ids(snapshots[volume])
            tree = self._layer_trees[layer_ids[-1]] if layer_ids else snapshots[volume]["tree"]
            archives[volume] = Archive(label, bool(saved["liveReason"]), tree, len(layer_ids))
        claims = {key: archives[copy.name].label for key, copy in volumes.items() if copy.name in archives}
        return Backup(name, "status=Complete" in snapshots["cluster"]["tags"], claims, archives)

    def _find_unreadable(self) -> None:
        """One check of the whole repository is quicker than reading each archive, and usually passes."""
        is_whole = False
        with suppress(subprocess.CalledProcessError):
            is_whole = not self.is_damaged and bool(self._restic("check", "--read-data"))
        backups = (*self.backups.values(), *self.rehearsed.values())
        archives = {(backup.id, volume) for backup in backups for volume in backup.archives}
        listed = [(backup, volume) for backup, volume in archives if self._has_snapshots(backup, volume)]
        self.unreadable = archives.difference(listed if is_whole else self._dump_all(listed))

    def _has_snapshots(self, backup: str, volume: str) -> bool:
        snapshot = self._snapshots[backup].get(volume)
        return snapshot is not None and set(_layer_ids(snapshot)) <= self._layer_trees.keys()

    def archive(self, backup: Backup, label: str) -> bytes:
        return self._dump(backup.id, backup.volume_with(label))

    def is_only_live(self, label: str) -> bool:
        """Whether backups have this label, but only as copies of live files."""
        backups = [backup for backup in self.backups.values() if label in backup.labels]
        return bool(backups) and all(label in backup.live for backup in backups)

    # --- damage ---

    def damage(self, backup: Backup, label: str) -> None:
        """Flip a bit in an archive. Its backup must be new, because a prune moves blobs between packs."""
        tree = json.loads(self._restic("cat", "blob", backup.archives[backup.volume_with(label)].tree))
        found = self._restic("find", "--show-pack-id", "--blob", tree["nodes"][0]["content"][0]).decode()
        pack = re.findall(r"belongs to pack (\w+)", found)[0]
        self._damaged_pack = self._path / "data" / pack[:2] / pack
        self._flip_bit(self._damaged_pack)
        self._find_unreadable()

    def repair(self) -> None:
        with suppress(FileNotFoundError):
            self._flip_bit(self._damaged_pack)
        self._damaged_pack = None
        self._find_unreadable()

    def _flip_bit(self, pack: Path) -> None:
        with pack.open("r+b") as file:
            (byte,) = os.pread(file.fileno(), 1, DAMAGED_OFFSET)
            os.pwrite(file.fileno(), bytes([byte ^ 1]), DAMAGED_OFFSET)

    # --- restic ---

    def _dump(self, backup: str, name: str) -> bytes:
        """Return a plain archive. An incremental one is restored as the manual says, and packed again."""
        snapshot = self._snapshots[backup][name]
        archive = self._restic("dump", snapshot["id"], f"/{name}.tar")
        if not _layer_ids(snapshot):
            return archive
        script = "tar -x; mkdir files; RESTIC_CACHE_DIR=$PWD/cache bash restore.sh files >&2; tar -c -C files ."
        with tempfile.TemporaryDirectory(dir=self._directory) as directory:
            return self._run(["bash", "-ec", script], cwd=directory, input=archive)

    def _dump_all(self, archives: Collection[tuple[str, str]]) -> dict[tuple[str, str], bytes]:
        """Return the archives that can be read. Each restic command mostly waits, so they run at once."""
        with ThreadPoolExecutor(PARALLEL_DUMPS) as pool:
            dumps = {archive: pool.submit(self._dump, *archive) for archive in archives}
        return {archive: dump.result() for archive, dump in dumps.items() if not dump.exception()}

    def _restic(self, *arguments: str) -> bytes:
        return self._run(["restic", "--no-lock", "--no-cache", *arguments])

    def _run(self, command: list[str], **options: Any) -> bytes:
        environment = os.environ | self.environment | {"RESTIC_PASSWORD": "secret"}
        return subprocess.run(command, env=environment, capture_output=True, check=True, **options).stdout
