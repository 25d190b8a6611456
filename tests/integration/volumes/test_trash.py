"""The node's part of the trash, on a small real disk."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from node.host import mounts
from node.host.isolation import in_thread
from node.podspec.environment import ConfigError
from node.state.persistentvolumes import PersistentVolume
from node.volumes import diskimage, health, provisioned, shared, staging, trashfiles
from node.volumes.transfer.streams import VolumeStreams
from node.volumes.trash import Trash
from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_common import localvolumes as local
from steersman_common.trash import RESTORED_FROM, TrashedVolume
from tests.integration.volumes.conftest import MIB, Disk, free, small_disk
from tests.integration.volumes.transfers import Peer, Start, TransferHost
from tests.support.patience import until

LAYOUTS = ("directory", "image", "block", "shared")
THRESHOLD = 10 * MIB  # for evictions; the trash keeps another 16 MiB free


class Host:
    """A node with a disk of 100 MiB, and a control plane that answers while it is `connected`."""

    def __init__(self, disk: Disk) -> None:
        self.parent, self.notes = small_disk(disk, 100), disk.notes
        self.trashed: dict[str, TrashedVolume] = {}
        self.volumes: dict[str, PersistentVolume] = {}
        self.connected, self.events, self.clock = True, Mock(), ManualClock()
        self.least_inodes = 0
        self.trash = Trash(
            self.trashed,
            self.volumes,
            {},
            self.notes,
            lambda _: (THRESHOLD, self.least_inodes),
            self.receive,
            self.events,
            in_thread,
            self.clock,
            self.sleep,
        )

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
        place = provisioned.prepare(volume, self.notes)
        return place if provisioned.is_block(volume) else place / "rows"

    def deleted(self, name: str, layout: str = "directory", namespace: str = "", mebibytes: int = 10) -> TrashedVolume:
        """A volume with data. The order of the names is the order of deletion."""
        volume = self.volume(name, layout)
        self.file_in(volume).write_bytes(b"x" * mebibytes * MIB)
        volume.metadata.annotations[local.LAYOUT] = health.observe(volume, self.notes).layout
        metadata = {"name": name, "uid": name, "creationTimestamp": name, "finalizers": [local.FINALIZER]}
        return TrashedVolume.from_dict(
            {"metadata": metadata, "spec": {"volumeUID": name, "namespace": namespace, "volume": volume.to_dict()}}
        )

    def leave_free(self, mebibytes: int) -> None:
        (self.parent / "other").write_bytes(b"x" * (free(self.parent) - mebibytes * MIB))

    def names(self) -> list[str]:
        return sorted(path.name for path in self.parent.glob("pvc-*"))

    def reasons(self) -> list[str]:
        return [call.args[0] for call in self.events.node.call_args_list]


@pytest.fixture
async def host(disk: Disk) -> AsyncIterator[Host]:
    host = Host(disk)
    task = asyncio.create_task(host.trash.run())
    yield host
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task
    for image in host.parent.glob("*.img"):
        diskimage.detach(image)


def restored(trashed: TrashedVolume) -> PersistentVolume:
    volume = PersistentVolume.from_dict(trashed.spec.volume)
    annotations = volume.metadata.annotations | {RESTORED_FROM: volume.uid}
    return replace(volume, metadata=replace(volume.metadata, uid="restored", annotations=annotations))


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_restored_data_is_whole_and_safe_from_an_outdated_record(host: Host, layout: str) -> None:
    trashed = host.deleted("pvc-1", layout)
    assert trashfiles.release(trashed, host.notes)
    assert not (host.parent / "pvc-1").is_mount()
    file = host.file_in(restored(trashed))
    assert not trashfiles.erase_unconfirmed(trashed)
    health.observe(restored(trashed), host.notes)
    assert "newer" in trashfiles.erase(trashed, host.notes)
    assert file.read_bytes().count(b"x") == 10 * MIB


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_erased_data_leaves_no_files_and_never_comes_back_empty(host: Host, layout: str) -> None:
    trashed = host.deleted("pvc-1", layout)
    assert trashfiles.erase(trashed, host.notes) == ""
    assert list(host.parent.iterdir()) == []
    with pytest.raises(ConfigError, match="is missing"):
        host.file_in(restored(trashed))


async def test_erasing_waits_for_a_disk_that_is_not_mounted(host: Host) -> None:
    trashed = host.deleted("pvc-1")
    mounts.unmount(host.parent)
    with pytest.raises(ConfigError, match="not mounted"):
        trashfiles.erase(trashed, host.notes)


async def test_erasing_on_a_replaced_disk_is_reported(host: Host) -> None:
    trashed = host.deleted("pvc-1")
    mounts.mount_tmpfs(host.parent, "size=1m")
    assert "there is no data" in trashfiles.erase(trashed, host.notes)


@pytest.mark.parametrize(("layout", "connected"), [("directory", True), ("directory", False), ("shared", True)])
async def test_a_low_disk_loses_only_its_oldest_volume(host: Host, layout: str, connected: bool) -> None:
    host.trashed |= {name: host.deleted(name, layout) for name in ("pvc-2", "pvc-1", "pvc-3")}
    host.connected = connected
    host.leave_free(20)
    await until(host.reasons, "an event")
    host.connected = True
    await until(lambda: "pvc-1" not in host.trashed, "the record is gone")
    assert (host.names(), host.reasons()) == (["pvc-2", "pvc-3"], ["TrashErasedEarly"])


async def test_shared_data_is_not_erased_without_the_control_plane(host: Host) -> None:
    host.trashed["pvc-1"], host.connected = host.deleted("pvc-1", "shared"), False
    host.leave_free(0)
    await until(host.reasons, "an event")
    assert (host.names(), host.reasons()) == (["pvc-1"], ["TrashFailed"])


async def test_evictions_wait_until_the_trash_is_empty(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1")
    host.leave_free(0)
    await until(lambda: not host.trash.can_free(host.parent.stat().st_dev, inodes=False), "evictions may begin")
    assert host.names() == []


async def test_a_shortage_of_inodes_spares_disk_images(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.volumes.trashshares.GUARANTEED", 0)
    host.trashed |= {"pvc-1": host.deleted("pvc-1", "block"), "pvc-2": host.deleted("pvc-2")}
    host.least_inodes = 1 << 40
    await until(lambda: not host.trash.can_free(host.parent.stat().st_dev, True, 1 << 40), "evictions may begin")
    assert host.names() == ["pvc-1.img"]


async def test_a_reservation_gets_space_unless_it_can_never_fit(host: Host) -> None:
    host.trashed |= {name: host.deleted(name) for name in ("pvc-1", "pvc-2")}
    for name, size in (("huge", "1Gi"), ("fits", "85Mi")):
        host.volumes[name] = host.volume(name, "block", size)
        with pytest.raises(OSError, match="MiB more"):
            host.file_in(host.volumes[name])
    await until(host.reasons, "an event")
    assert host.file_in(host.volumes["fits"]).exists()
    assert host.names() == ["pvc-2"]


@pytest.mark.parametrize(
    ("size", "has_data", "refusal"),
    [("72Mi", False, ""), ("1Gi", False, "MiB more"), ("72Mi", True, "already has data")],
)
async def test_a_restore_or_move_gets_space_unless_it_would_fail_anyway(
    host: Host, tmp_path: Path, size: str, has_data: bool, refusal: str
) -> None:
    transfers = TransferHost(tmp_path / "source")
    source = transfers.document(1, watched=True)
    (transfers.mount(source) / "rows").write_text("kept")
    archive = await transfers.export(source)
    transfers.streams = VolumeStreams(transfers.assignments, host.notes, "nowhere", host.trash)
    host.trashed |= {name: host.deleted(name) for name in ("pvc-1", "pvc-2")}
    target = host.volume(source["metadata"]["name"], "image", size)
    if has_data:
        provisioned.path_of(target).mkdir()
    answer = await transfers.restore(target.to_dict(), archive)
    if refusal:
        assert refusal in answer
        assert list(host.trashed) == ["pvc-1", "pvc-2"]
    else:
        assert answer == ""
        assert host.file_in(target).read_text() == "kept"


def clone_of_40_mebibytes(host: Host) -> PersistentVolume:
    host.file_in(host.volume("original", "block", "40Mi")).write_bytes(b"x" * 40 * MIB)
    clone = host.volume("clone", "block", "40Mi")
    clone.metadata.annotations[local.COPY_OF] = str(host.parent / "original")
    return clone


async def test_a_clone_gets_space_at_the_first_attempt(host: Host) -> None:
    host.trashed |= {name: host.deleted(name) for name in ("pvc-1", "pvc-2", "pvc-3")}
    host.volumes["clone"], failed = clone_of_40_mebibytes(host), Mock()
    volumes = provisioned.ProvisionedVolumes(
        host.volumes, host.notes, Mock(), in_thread, asyncio.sleep, failed, host.trash.make_room
    )
    volumes.wake()
    copying = asyncio.create_task(volumes.copy())
    await until(lambda: volumes.names() or failed.called, "the attempt ends")
    copying.cancel()
    failed.assert_not_called()


async def test_a_clone_that_does_not_fit_gives_its_space_back(host: Host) -> None:
    clone = clone_of_40_mebibytes(host)
    host.leave_free(30)
    with pytest.raises(OSError, match="No space left"):
        provisioned.copy(clone, host.notes)
    assert free(host.parent) > 29 * MIB


async def test_the_next_agent_finishes_an_interrupted_erasure(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    trashed = host.deleted("pvc-1")
    with monkeypatch.context() as patch:
        patch.setattr(staging, "remove", Mock(side_effect=InterruptedError))
        with pytest.raises(InterruptedError):
            trashfiles.erase_unconfirmed(trashed)
    assert provisioned.is_missing(restored(trashed), host.notes)
    host.trashed["pvc-1"] = trashed
    await until(lambda: not host.trashed, "the record is gone")
    assert list(host.parent.iterdir()) == []


async def test_a_low_disk_spares_a_volume_whose_own_disk_is_not_mounted(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1")
    mounts.unmount(host.parent)
    mounts.mount_tmpfs(host.parent, "size=1m")
    await until(lambda: not host.trash.can_free(host.parent.stat().st_dev, inodes=False), "evictions may begin")
    assert (list(host.trashed), host.reasons()) == (["pvc-1"], [])


async def test_a_namespace_keeps_its_share_until_the_disk_is_nearly_full(host: Host) -> None:
    host.trashed |= {"pvc-1": host.deleted("pvc-1", namespace="modest", mebibytes=2)}
    host.trashed |= {"pvc-2": host.deleted("pvc-2", namespace="greedy", mebibytes=6)}
    host.leave_free(12)
    device = host.parent.stat().st_dev
    await until(lambda: not host.trash.can_free(device, False, 3 * MIB), "the writer may be evicted")
    assert host.names() == ["pvc-1"]
    assert host.trash.can_free(device, False, MIB), "no pod is evicted because of the trash"
    (host.parent / "more").write_bytes(b"x" * 10 * MIB)
    await until(lambda: not host.names(), "running pods get the space")


async def test_a_backup_or_restore_makes_no_copy_that_would_cost_the_trash(host: Host, tmp_path: Path) -> None:
    transfers = TransferHost(tmp_path)
    transfers.parent, transfers.notes = host.parent, host.notes
    transfers.streams = VolumeStreams(transfers.assignments, host.notes, "nowhere", host.trash)
    source = transfers.document(1, watched=True)
    (transfers.mount(source) / "rows").write_bytes(b"x" * 10 * MIB)
    host.leave_free(30)
    ready, *_ = await transfers.call(Start.EXPORT, source)
    assert "can spare" in ready.volumes_ready.live_reason
    peer = Peer([])
    start = Start(mode="IMPORT_OVERWRITE", volumes=[json.dumps(source).encode()], spare_bytes=10 * MIB)
    await transfers.streams.serve(start, peer)
    assert "to keep the current data in the trash" in peer.sent[-1].refused.message


async def test_data_that_two_volumes_have_is_erased_only_with_the_last(host: Host) -> None:
    volume = host.volume("pvc-1", "directory")
    host.file_in(volume).write_text("rows")
    provisioned.delete(volume, host.notes, [volume, replace(volume, metadata=replace(volume.metadata, name="other"))])
    assert host.names() == ["pvc-1"]
    provisioned.delete(volume, host.notes, [volume])
    assert host.names() == []
