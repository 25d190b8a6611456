"""A node's trash on a small real disk."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from unittest.mock import Mock

from msgspec.structs import replace

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_common.volumes import local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host.isolation import in_thread
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned, shared
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.trash.trash import Trash
from steersman_node.volumes.upkeep import health, preparation
from tests.integration.volumes.conftest import MIB, Disk, free, small_disk

THRESHOLD = 26 * MIB  # for evictions; below 16 MiB, the disk is about to be full


class Host:
    """A node with a disk of 100 MiB, and a control plane that answers while it is `connected`."""

    def __init__(self, disk: Disk) -> None:
        self.parent, self.notes = small_disk(disk, 100), disk.notes
        self.trashed: dict[str, TrashedVolume] = {}
        self.volumes: dict[str, PersistentVolume] = {}
        self.connected, self.events, self.clock = True, Mock(), ManualClock()
        self.least_inodes = 0
        self.room = Room(lambda _: (THRESHOLD, self.least_inodes), self.trashed, self.clock)
        self.trash = Trash(
            self.trashed,
            self.volumes,
            {},
            {},
            self.notes,
            self.room,
            self.receive,
            self.events,
            in_thread,
            self.clock,
            self.sleep,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Host]:
        task = asyncio.create_task(self.trash.run())
        yield self
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    async def sleep(self, seconds: float) -> None:
        self.clock.advance(seconds / 50)
        await asyncio.sleep(seconds / 100)

    def receive(self, message: node_pb2.AgentMessage) -> None:
        if (
            self.connected
            and (trashed := self.trashed.pop(message.trash_erasure.name, None))
            and not message.trash_erasure.erased
        ):
            self.trashed[trashed.name] = replace(trashed, metadata=replace(trashed.metadata, deletion_timestamp="now"))

    def volume(self, name: str, layout: str, size: str = "16Mi") -> PersistentVolume:
        annotations = {
            local.PROVISIONED_BY: local.PROVISIONER,
            local.SIZE: local.WATCHED if layout == "directory" else local.RESERVED,
        }
        spec = {
            "hostPath" if layout == "shared" else "local": {"path": str(self.parent / name)},
            "capacity": {"storage": size},
            "persistentVolumeReclaimPolicy": "Delete",
            "volumeMode": "Block" if layout == "block" else "Filesystem",
        }
        return PersistentVolume.from_dict(
            {"metadata": {"name": name, "uid": name, "annotations": annotations}, "spec": spec}
        )

    def file_in(self, volume: PersistentVolume) -> Path:
        if shared.is_shared(volume):
            return shared.prepare(volume, provisioned.path_of(volume)) / "rows"
        place = preparation.prepare(volume, self.notes)
        return place if provisioned.is_block(volume) else place / "rows"

    def deleted(self, name: str, layout: str = "directory", namespace: str = "", mebibytes: int = 10) -> TrashedVolume:
        """A volume with data. The order of the names is the order of deletion."""
        volume = self.volume(name, layout)
        self.file_in(volume).write_bytes(b"x" * mebibytes * MIB)
        volume.metadata.annotations[local.LAYOUT] = health.observe(volume, self.notes).layout
        metadata = {"name": name, "uid": name, "creationTimestamp": name, "finalizers": [local.FINALIZER]}
        spec = {
            "volumeUID": name,
            "namespace": namespace,
            "namespaceUID": f"{namespace}-uid",
            "volume": volume.to_dict(),
        }
        return TrashedVolume.from_dict({"metadata": metadata, "spec": spec})

    def leave_free(self, mebibytes: int) -> None:
        (self.parent / "other").write_bytes(b"x" * (free(self.parent) - mebibytes * MIB))

    def names(self) -> list[str]:
        return sorted(path.name for path in self.parent.glob("pvc-*"))

    def reasons(self) -> list[str]:
        return [call.args[0] for call in self.events.node.call_args_list]
