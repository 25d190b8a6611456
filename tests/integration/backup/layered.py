"""One volume that a real agent's transfers back up incrementally into a real repository."""

from __future__ import annotations

import asyncio
import datetime as dt
import hashlib
import os
import random
import shutil
import stat
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec

from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman_common.backups.retention import Retention
from steersman_node.volumes.records import staging
from steersman_node.volumes.transfer import changes
from steersman_storage.backup.contents import catalog, layers, smallarchives
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.saving import finishing, incremental
from steersman_storage.volumes import transfer
from tests.integration.backup.manifests import NOW, OBJECTS
from tests.integration.volumes.transfers import Frame, TransferHost
from tests.support.patience import wait_until

RECENT_S = 0.03  # instead of `changes.RECENT_S`. The test's file systems have times of at most 10 ms
NAMES = ("a", "b", "c", "a b", "é", "\udcff\n", "n" * 120)


class Call:
    """Both ends of a call of `Streams.Volumes`. `on_frame` gets each frame that the agent sends."""

    def __init__(self, host: TransferHost, on_frame: Callable[[Frame], None]) -> None:
        self._host, self._on_frame = host, on_frame
        self._to_agent, self._to_client = asyncio.Queue(), asyncio.Queue()
        self._peer = SimpleNamespace(send=self._to_client.put, receive=self._to_agent.get, gone=asyncio.Event())
        self.serving = None

    async def send(self, frame: Frame) -> None:
        if frame.HasField("volumes"):
            self.serving = asyncio.create_task(self._host.streams.serve(frame.volumes, self._peer))
        else:
            await self._to_agent.put(frame)

    async def receive(self) -> Frame:
        frame = await self._to_client.get()
        if frame.HasField("refused"):
            raise ApiError(frame.refused.reason, frame.refused.message)
        self._on_frame(frame)
        return frame

    def cancel(self) -> None:
        self._peer.gone.set()


def describe(root: Path) -> dict[str, object]:
    """Return everything that a restore must keep, by path."""
    found, first_names = {}, {}
    for path in sorted([root, *root.rglob("*")]):
        status, name = path.lstat(), str(path.relative_to(root))
        if stat.S_ISSOCK(status.st_mode):
            continue
        content = hashlib.sha256(path.read_bytes()).hexdigest() if stat.S_ISREG(status.st_mode) else None
        attributes = {
            key: os.getxattr(path, key, follow_symlinks=False) for key in os.listxattr(path, follow_symlinks=False)
        }
        found[name] = (
            stat.filemode(status.st_mode),
            (status.st_uid, status.st_gid),
            status.st_mtime_ns,
            status.st_rdev,
            path.readlink() if path.is_symlink() else content,
            first_names.setdefault(status.st_ino, name),
            attributes,
        )
    return found


def change(root: Path, rng: random.Random) -> None:
    """Make one random change. A change that the file system refuses is none."""
    paths = sorted(root.rglob("*"))
    directories = [root, *(path for path in paths if stat.S_ISDIR(path.lstat().st_mode))]
    files = [path for path in paths if stat.S_ISREG(path.lstat().st_mode)]
    place, kind = rng.choice(directories) / rng.choice(NAMES), rng.randrange(14)
    with suppress(OSError):
        if kind < 2 or not files:
            with place.open("xb") as file:
                file.seek(rng.choice((0, 0, 1 << 20)))
                file.write(rng.randbytes(rng.choice((0, 1, 512, 70_000))))
        elif kind == 2:
            status = (path := rng.choice(files)).stat()
            with path.open("r+b") as file:
                file.write(rng.randbytes(min(status.st_size, 100)))
            os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
        elif kind in (3, 4):
            place.mkdir()
        elif kind in (5, 6):
            rng.choice(paths).rename(place)
        elif kind == 7:
            place.hardlink_to(rng.choice(files))
        elif kind == 8:
            place.symlink_to(rng.choice(("missing", "../missing", "/missing")))
        elif kind == 9:
            os.setxattr(rng.choice([*files, *directories]), "user.note", rng.randbytes(4))
        elif kind == 10:
            os.chown(path := rng.choice([*files, *directories]), rng.randrange(3), rng.randrange(3))
            path.chmod(rng.choice((0o555, 0o700, 0o2770)))
        elif kind == 11:
            os.truncate(rng.choice(files), rng.choice((0, 100, 1 << 20)))
        elif kind == 12:
            with rng.choice(files).open("ab") as file:
                file.write(rng.randbytes(10))
        elif (path := rng.choice(paths)) in directories:
            shutil.rmtree(path)
        else:
            path.unlink()


class Volume:
    """`sent` counts the bytes that the node sent for the last backup, and `expected` describes each backup's files."""

    def __init__(self, host: TransferHost, restic: Restic, *, watched: bool, size: str = "64Mi") -> None:
        self.host, self.restic = host, restic
        self.document = host.document(1, watched=watched, capacity={"storage": size})
        self.name = self.document["metadata"]["name"]
        self.path = host.mount(self.document)
        self.now = NOW - dt.timedelta(hours=12)
        self.sent = 0
        self.expected: dict[str, dict[str, object]] = {}
        self.plain_reason = ""
        self.uses_steps = False
        self.may_stop_writes = False
        self.progress = Mock()

    def shell(self, script: str) -> None:
        subprocess.run(["bash", "-ec", script], cwd=self.path, check=True)

    def settle(self) -> None:
        """Wait until no change is recent."""
        end = time.time() + changes.RECENT_S
        wait_until(lambda: time.time() > end, "the clock")

    async def back_up(self, *, live_reason: str = "", on_frame: Callable[[Frame], None] = lambda _: None) -> str:
        """Make a backup a minute after the last one, and return its ID."""
        self.now += dt.timedelta(minutes=1)
        manifest = catalog.Manifest(f"{self.now.strftime(catalog.ID_TIME)}-abcd", "prod", rfc3339(self.now), "0")
        manifest.cluster_uid, file, self.sent = "first", f"{self.name}.tar", 0

        def count(frame: Frame) -> None:
            self.sent += len(frame.stdout)
            on_frame(frame)

        calls, tags = [], ["claim=shop/data-1", "data=rows"]

        def duplex(*_: object) -> Call:
            calls.append(Call(self.host, count))
            return calls[-1]

        client = Mock(transport=Mock(duplex=duplex))
        stored = self.restic.unscoped.snapshots(catalog.TAG, layers.TAG)
        offered = {self.name: incremental.Parents(self.restic, stored, manifest, self.now).layers_for(file)}
        self.progress = Mock()
        writer = incremental.VolumeWriter(self.restic, stored, manifest, self.progress)
        try:
            if self.uses_steps:
                offered = await writer.save_steps(client, "node-1", [self.document], offered, max_freeze_s=0)
            known = incremental.stamps_of(offered)
            async with transfer.exported(
                client, "node-1", [self.document], known=known, may_stop_writes=self.may_stop_writes
            ) as export:
                self.plain_reason = export.live_reason or export.plain_reasons.get(self.name, "")
                part = await writer.save(self.name, export, offered[self.name], tags)
        finally:
            await asyncio.gather(*(call.serving for call in calls), return_exceptions=True)
        assert not list(self.host.notes.glob(f"{staging.NOTE_PREFIX}*")), "temporary copies are deleted"
        manifest.volumes = [catalog.SavedVolume(self.name, "shop/data-1", "node-1", part, live_reason)]
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", **self.document}
        objects = msgspec.json.encode([*msgspec.json.decode(OBJECTS), volume])
        finishing.finish(
            self.restic,
            manifest,
            {catalog.OBJECTS: objects},
            Mock(),
            stored=stored,
            layer_snapshots=writer.needed_snapshots,
            is_verified_next=True,
        )
        return manifest.id

    async def back_up_and_record(self) -> str:
        files = describe(self.path)
        backup_id = await self.back_up()
        self.expected[backup_id] = files
        return backup_id

    def read(self, backup_id: str) -> bytes:
        backup = catalog.open_backup(self.restic, backup_id)
        return b"".join(backup.read(backup.manifest.volumes[0].part))

    def index(self, backup_id: str) -> bytes:
        snapshot = catalog.archives_of(self.restic.snapshots(catalog.TAG), backup_id)[f"{self.name}.tar"]
        return self.restic.run("dump", "--no-lock", snapshot, f"/{self.name}.tar")

    async def restored(self, backup_id: str) -> Path:
        """Restore a backup into a new directory volume."""
        number = 2 + len(list(self.host.parent.glob("pvc-*")))
        target = self.host.document(number, watched=True, capacity=self.document["spec"]["capacity"])
        refusal = await self.host.restore(target, self.read(backup_id))
        assert not refusal, refusal
        return Path(target["spec"]["local"]["path"])

    def restored_by_hand(self, backup_id: str) -> Path:
        """Restore a backup with the script in its index."""
        directory = self.host.notes.parent / f"by-hand-{backup_id}"
        directory.mkdir()
        for name, content in smallarchives.files_in(self.index(backup_id)).items():
            (directory / name).write_bytes(content)
        environment = os.environ | {"RESTIC_REPOSITORY": self.restic.repository, "RESTIC_CACHE_DIR": str(directory)}
        subprocess.run(["bash", directory / "restore.sh", directory / "files"], env=environment, check=True)
        return directory / "files"

    async def assert_restores(self, backup_id: str) -> None:
        assert describe(await self.restored(backup_id)) == self.expected[backup_id]

    def prune(self, keep: int) -> list[str]:
        return pruning.prune(self.restic, Retention(keep), self.now, dry_run=False, current={}, deleted_period_s=0)

    def stored_layers(self) -> dict[str, str]:
        """Return the snapshot of each layer, oldest first."""
        return dict(sorted((layers.id_of(each), each["id"]) for each in self.restic.snapshots(layers.TAG)))
