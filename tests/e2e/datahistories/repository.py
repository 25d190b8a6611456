"""The restic repository of a history. It is read with restic alone, and each archive is unpacked."""

from __future__ import annotations

import io
import json
import os
import subprocess
import tarfile
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from tests.e2e.datahistories import contents
from tests.e2e.datahistories.copies import Copy
from tests.support.restic import create_repository


class Backup(NamedTuple):
    """`claims` has the saved contents of each claim, and `labels` also those of the volumes without a claim.

    `live` has the labels that the backup itself records as copies of live files, and `archives` each label's restic
    snapshot and file.
    """

    id: str
    is_complete: bool
    claims: dict[str, str]
    labels: set[str]
    live: set[str]
    archives: dict[str, tuple[str, str]]


class Repository:
    """`backups` has the finished backups by ID, oldest first. While `is_readable` is False, the user cannot open it."""

    def __init__(self, directory: Path, path: Path) -> None:
        self._directory = directory
        self._path = path
        self.backups: dict[str, Backup] = {}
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
    def stored(self) -> set[str]:
        return {label for backup in self.backups.values() for label in backup.labels}

    def read(self, volumes: Mapping[str, Copy]) -> list[Backup]:
        """Bring `backups` up to date, and return the new backups. `volumes` has the volume of each claim."""
        snapshots = json.loads(self._restic("snapshots", "--json")) or []
        files: dict[str, dict[str, Mapping]] = {}  # by backup and by the name of the archive
        for snapshot in snapshots:
            (tag,) = (tag for tag in snapshot["tags"] if tag.startswith("backup="))
            files.setdefault(tag.removeprefix("backup="), {})[PurePosixPath(snapshot["paths"][0]).stem] = snapshot
        finished = [name for name, archives in files.items() if "cluster" in archives]
        new = [self._unpack(name, files[name], volumes) for name in finished if name not in self.backups]
        self.backups = {backup.id: backup for backup in (*self.backups.values(), *new) if backup.id in finished}
        return new

    def _unpack(self, name: str, archives: Mapping[str, Mapping], volumes: Mapping[str, Copy]) -> Backup:
        saved = {
            volume: contents.of_archive(self._restic("dump", snapshot["id"], f"/{volume}.tar"))
            for volume, snapshot in archives.items()
            if volume.startswith("pvc-")
        }
        claims = {key: saved[copy.name] for key, copy in volumes.items() if copy.name in saved}
        with tarfile.open(fileobj=io.BytesIO(self._restic("dump", archives["cluster"]["id"], "/cluster.tar"))) as tar:
            manifest = json.load(tar.extractfile("backup.json"))
        live = {saved[volume["name"]] for volume in manifest["volumes"] if volume["liveReason"]}
        files = {label: (archives[volume]["id"], f"/{volume}.tar") for volume, label in saved.items()}
        return Backup(name, "status=Complete" in archives["cluster"]["tags"], claims, set(saved.values()), live, files)

    def archive(self, backup: Backup, label: str) -> bytes:
        return self._restic("dump", *backup.archives[label])

    def is_only_live(self, label: str) -> bool:
        """Whether backups have this label, but only as copies of live files."""
        backups = [backup for backup in self.backups.values() if label in backup.labels]
        return bool(backups) and all(label in backup.live for backup in backups)

    def _restic(self, *arguments: str) -> bytes:
        environment = self.environment | {"RESTIC_PASSWORD": "secret"}
        command = ["env", *(f"{name}={value}" for name, value in environment.items()), "restic", "--no-lock"]
        return subprocess.run([*command, *arguments], capture_output=True, check=True).stdout
