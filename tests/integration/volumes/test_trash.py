"""The node's part of the trash, on a small real disk."""

from __future__ import annotations

import os
import re
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from steersman.types import Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.trash import NAMESPACE_UID, RESTORED_FROM, TrashedVolume
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.records import pathusers, provisioned, staging
from steersman_node.volumes.sources import handmade
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.space.reservations import Reservations
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import health, preparation
from tests.integration.volumes.conftest import MIB, Disk, free
from tests.integration.volumes.trashhost import Host
from tests.support.patience import until

LAYOUTS = ("directory", "image", "block", "shared")


@pytest.fixture
async def host(disk: Disk) -> AsyncIterator[Host]:
    async with Host(disk).running() as host:
        yield host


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
    assert erasure.erase_unconfirmed(trashed, [])
    health.observe(restored(trashed), host.notes)
    assert "newer" in erasure.erase_trashed(trashed, host.notes, [])
    assert file.read_bytes().count(b"x") == 10 * MIB


@pytest.mark.parametrize("layout", LAYOUTS)
async def test_erased_data_leaves_no_files_and_never_comes_back_empty(host: Host, layout: str) -> None:
    trashed = host.deleted("pvc-1", layout)
    assert erasure.erase_trashed(trashed, host.notes, []) == ""
    assert list(host.parent.iterdir()) == []
    with pytest.raises(ConfigError, match="is missing"):
        host.file_in(restored(trashed))


async def test_erasing_waits_for_a_disk_that_is_not_mounted(host: Host) -> None:
    trashed = host.deleted("pvc-1")
    mounts.unmount(host.parent)
    with pytest.raises(ConfigError, match="not mounted"):
        erasure.erase_trashed(trashed, host.notes, [])


async def test_erasing_on_a_replaced_disk_is_reported(host: Host) -> None:
    trashed = host.deleted("pvc-1")
    mounts.mount_tmpfs(host.parent, "size=1m")
    assert "there is no data" in erasure.erase_trashed(trashed, host.notes, [])


@pytest.mark.parametrize(("layout", "connected"), [("directory", True), ("directory", False), ("shared", True)])
async def test_a_low_disk_loses_only_its_oldest_volume(host: Host, layout: str, connected: bool) -> None:
    host.trashed |= {name: host.deleted(name, layout) for name in ("pvc-2", "pvc-1", "pvc-3")}
    host.connected = connected
    host.leave_free(12)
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
    await until(lambda: not host.trash.freeable(host.parent.stat().st_dev, inodes=False), "evictions may begin")
    assert host.names() == []


async def test_a_shortage_of_inodes_spares_disk_images(host: Host) -> None:
    host.trashed |= {"pvc-1": host.deleted("pvc-1", "block"), "pvc-2": host.deleted("pvc-2")}
    run("mount", "-o", "remount,nr_inodes=200", str(host.parent))
    for number in range(os.statvfs(host.parent).f_favail - 5):
        (host.parent / f"file-{number}").touch()
    await until(host.reasons, "an event")
    assert host.names() == ["pvc-1.img"]


def reserved(host: Host, size: str, namespace: str = "shop") -> PersistentVolume:
    volume = host.volume("new", "block", size)
    volume.spec["claimRef"] = {"namespace": namespace, "name": "db"}
    volume.metadata.annotations[NAMESPACE_UID] = f"{namespace}-uid"
    return volume


def prepare(host: Host, volume: PersistentVolume) -> None:
    preparation.prepare(volume, host.notes, host.room.keep_free, Reservations(host.room).obstacle)


@pytest.mark.parametrize("size", ["69Mi", "60Mi"], ids=["does not fit", "would leave the disk full"])
async def test_a_reservation_waits_until_the_trash_is_gone(host: Host, size: str) -> None:
    trashed = host.trashed["pvc-1"] = host.deleted("pvc-1", namespace="shop", mebibytes=30)
    volume = host.volumes["new"] = reserved(host, size)
    with pytest.raises(ConfigError, match=r"pvc-1 \(.*30 MiB.*`steer volume delete pvc-1 -n shop`"):
        prepare(host, volume)
    health.observe(volume, host.notes, host.room.keep_free, Reservations(host.room).obstacle)
    assert free(host.parent) > 69 * MIB
    host.trashed["pvc-1"] = replace(trashed, metadata=replace(trashed.metadata, deletion_timestamp="now"))
    await until(lambda: not host.trashed, "the record is gone")
    prepare(host, volume)
    assert diskimage.unallocated(diskimage.image_at(provisioned.path_of(volume))) == 0


async def test_a_reservation_that_fits_beside_the_trash_does_not_wait(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1", mebibytes=30)
    prepare(host, reserved(host, "36Mi"))
    assert free(host.parent) < 35 * MIB


async def test_a_reservation_does_not_name_the_trash_of_another_namespace(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1", namespace="bank", mebibytes=30)
    with pytest.raises(ConfigError, match="ask an administrator") as raised:
        prepare(host, reserved(host, "69Mi"))
    assert not re.search("pvc-1|bank|30 MiB", str(raised.value))


async def test_a_reservation_that_can_never_fit_does_not_advise_erasing_trash(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1", namespace="shop")
    with pytest.raises(ConfigError, match="must reserve 1024 MiB") as raised:
        prepare(host, reserved(host, "1Gi"))
    assert "trash" not in str(raised.value).partition("would evict")[2]


async def test_a_new_reservation_waits_until_it_fits_above_the_eviction_threshold(host: Host) -> None:
    (host.parent / "filler").write_bytes(bytes(20 * MIB))
    volume = reserved(host, "60Mi")
    with pytest.raises(ConfigError, match="30 MiB must stay free"):
        prepare(host, volume)
    health.observe(volume, host.notes, host.room.keep_free, Reservations(host.room).obstacle)
    assert free(host.parent) > 79 * MIB
    (host.parent / "filler").unlink()
    prepare(host, volume)
    assert diskimage.unallocated(diskimage.image_at(provisioned.path_of(volume))) == 0


async def test_the_eviction_threshold_does_not_stop_a_reserved_volume_with_data(host: Host) -> None:
    volume = reserved(host, "60Mi")
    prepare(host, volume)
    image = diskimage.image_at(provisioned.path_of(volume))
    with image.open("r+b") as file:
        file.write(b"rows")
    run("fallocate", "--punch-hole", "--offset", str(MIB), "--length", str(59 * MIB), str(image))
    (host.parent / "filler").write_bytes(bytes(20 * MIB))
    prepare(host, volume)
    assert diskimage.unallocated(image) == 0


async def test_the_next_agent_finishes_an_interrupted_erasure(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    trashed = host.deleted("pvc-1")
    with monkeypatch.context() as patch:
        patch.setattr(staging, "remove", Mock(side_effect=InterruptedError))
        with pytest.raises(InterruptedError):
            erasure.erase_unconfirmed(trashed, [])
    assert provisioned.is_missing(restored(trashed), host.notes)
    host.trashed["pvc-1"] = trashed
    await until(lambda: not host.trashed, "the record is gone")
    assert list(host.parent.iterdir()) == []


async def test_a_low_disk_spares_a_volume_whose_own_disk_is_not_mounted(host: Host) -> None:
    host.trashed["pvc-1"] = host.deleted("pvc-1")
    mounts.unmount(host.parent)
    mounts.mount_tmpfs(host.parent, "size=1m")
    await until(lambda: not host.trash.freeable(host.parent.stat().st_dev, inodes=False), "evictions may begin")
    assert (list(host.trashed), host.reasons()) == (["pvc-1"], [])


async def test_trash_counts_as_free_space_until_the_disk_is_full_and_a_share_goes_last(host: Host) -> None:
    host.trashed |= {"pvc-1": host.deleted("pvc-1", namespace="modest", mebibytes=4)}
    host.trashed |= {"pvc-2": host.deleted("pvc-2", namespace="greedy", mebibytes=6)}
    host.leave_free(17)
    await until(lambda: host.trash.freeable(host.parent.stat().st_dev, False) // MIB == 10, "the trash is counted")
    assert host.names() == ["pvc-1", "pvc-2"]
    (host.parent / "more").write_bytes(b"x" * 2 * MIB)
    await until(host.reasons, "running pods get the space")
    assert host.names() == ["pvc-1"]


async def test_data_that_two_volumes_have_is_erased_only_with_the_last(host: Host) -> None:
    volume = host.volume("pvc-1", "directory")
    host.file_in(volume).write_text("rows")
    other = replace(volume, metadata=replace(volume.metadata, name="other"))
    erasure.delete_volume(volume, host.notes, pathusers.beside_deleted(volume, [volume, other], []))
    assert host.names() == ["pvc-1"]
    erasure.delete_volume(volume, host.notes, pathusers.beside_deleted(volume, [volume], []))
    assert host.names() == []


async def test_a_host_path_on_a_trashed_disk_image_shows_its_data(host: Host) -> None:
    trashed = host.deleted("pvc-00000001-0000-0000-0000-000000000000", "image")
    assert trashfiles.release(trashed, host.notes)
    spec = {"volumes": [{"name": "data", "hostPath": {"path": trashed.path}}]}
    pod = Pod.from_dict({"metadata": {"uid": "pod"}, "spec": spec})
    handmade.before_mount(pod, pod.spec.volumes[0], [])
    assert trashfiles.release(trashed, host.notes)
    assert (host.parent / trashed.name / "rows").read_bytes().count(b"x") == 10 * MIB
    mounts.unmount(trashed.path)
