"""A node with replicated volumes on a small real disk, and an application that writes files without fsync."""

from __future__ import annotations

import errno
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from steersman.clock import SystemClock
from steersman_common.volumes import failover, local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, btrfschunks, diskimage, loopdevices
from steersman_node.volumes.margins import margin
from steersman_node.volumes.records import inventory
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.upkeep import health, preparation
from steersman_node.volumes.upkeep.marginkeeper import MarginKeeper
from tests.integration.volumes.conftest import MIB
from tests.support.patience import wait_until

GIB = 1 << 30
NODE = "node-1"


async def no_sleep(_seconds: float) -> None:
    pass


class Node:
    """The volumes in `parent`, whose disk has the eviction threshold `threshold`."""

    def __init__(self, parent: Path, threshold: int = 0) -> None:
        self.parent, self.notes, self.threshold = parent, parent.with_name("notes"), threshold
        self.volumes: dict[str, PersistentVolume] = {}
        self.trash: dict[str, TrashedVolume] = {}
        self.room = Room(lambda _: (self.threshold, 0), self.trash, SystemClock())
        self.keeper = MarginKeeper(NODE, self.volumes, self.room, SystemClock(), no_sleep)

    @property
    def floor(self) -> int:
        return self.room.keep_free(self.parent)

    def assign(self, number: int = 1, size: str = "8Gi") -> Claim:
        name = f"pvc-{number:08}-0000-0000-0000-000000000000"
        annotations = {local.PROVISIONED_BY: local.PROVISIONER, failover.REPLICATED: "true", local.SELECTED_NODE: NODE}
        spec = {"local": {"path": str(self.parent / name)}, "capacity": {"storage": size}}
        metadata = {"name": name, "uid": f"uid-{number}", "annotations": annotations}
        self.volumes[name] = PersistentVolume.from_dict({"metadata": metadata, "spec": spec})
        return Claim(self, self.volumes[name])

    def claim(self, number: int = 1, size: str = "8Gi") -> Claim:
        """Assign a volume, and prepare it for a pod."""
        claim = self.assign(number, size)
        claim.prepare()
        return claim

    def check(self) -> float:
        return min(self.keeper.check(volume) for volume in list(self.volumes.values()))

    def restart_agent(self) -> None:
        for name in self.volumes:
            margin.forget(self.parent / name)

    @contextmanager
    def agent(self) -> Iterator[None]:
        stopped = threading.Event()

        def keep() -> None:
            while not stopped.wait(self.check()):
                pass

        thread = threading.Thread(target=keep)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()


class Claim:
    """A volume and its application. `stored` has the numbers of the files whose write and close have succeeded."""

    def __init__(self, node: Node, volume: PersistentVolume) -> None:
        self.node, self.volume = node, volume
        self.path = node.parent / volume.name
        self.layout = layouts.BtrfsImage(self.path)
        self.stored: list[int] = []
        self._random = os.urandom(MIB - 8)
        self._next = 0

    def prepare(self) -> None:
        preparation.prepare(self.volume, self.node.notes, self.node.room.keep_free)
        inventory.describe(self.volume, self.node.notes)

    def create_as_in_0_9_0(self) -> None:
        """Create a sparse image with a chunk of 1 GiB, and mount it with discard."""
        self.layout.create(8 * GIB)
        self.path.mkdir()
        with loopdevices.held_device(self.layout.image) as device:
            btrfs.mount_data(device, self.path, discard=True)
        assert self.write(20) is None
        btrfs.sync(self.path)

    def observe(self) -> health.VolumeState:
        return health.observe(self.volume, self.node.notes, self.node.room.keep_free)

    @property
    def problem(self) -> str | None:
        """What `steer doctor` hears."""
        return self.node.keeper.report()[self.volume.name].problem

    @property
    def allocated(self) -> int:
        return diskimage.allocated(self.layout.image)

    @property
    def is_shrunk(self) -> bool:
        with btrfschunks.opened(self.path) as file_system:
            return file_system.size() < self.layout.image.stat().st_size

    def write(self, files: int = 100_000) -> int | None:
        """Write files of 1 MiB until one fails, and return that error's number."""
        for _ in range(files):
            self._next += 1
            try:
                (self.path / str(self._next)).write_bytes(self._content(self._next))
            except OSError as error:
                return error.errno
            self.stored.append(self._next)
        return None

    def write_until_disk_is_full(self) -> None:
        """A file system that is resized down may refuse a burst before the agent has seen it."""

        def is_stopped() -> bool:
            assert self.write() == errno.ENOSPC
            return self.observe().problem == local.DISK_FULL

        wait_until(is_stopped, "the claim has the condition DiskFull")

    def delete(self, numbers: list[int]) -> None:
        for number in list(numbers):
            (self.path / str(number)).unlink()
            self.stored.remove(number)
        btrfs.sync(self.path)

    def lost(self) -> list[int]:
        """Return the stored files that lack their bytes after a new mount, which leaves nothing in the cache."""
        run("sync", "--file-system", str(self.path), success_codes=(0, 1))
        self.unmount()
        self.layout.mount(discard=False)
        return [number for number in self.stored if not self._is_intact(number)]

    def unmount(self) -> None:
        mounts.unmount(self.path)
        wait_until(lambda: not loopdevices.is_mounted(self.layout.image), "the kernel has released the image")

    def _content(self, number: int) -> bytes:
        return number.to_bytes(8, "big") + self._random

    def _is_intact(self, number: int) -> bool:
        try:
            return (self.path / str(number)).read_bytes() == self._content(number)
        except OSError:
            return False
