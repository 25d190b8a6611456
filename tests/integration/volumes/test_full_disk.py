"""Disk images on a full ext4 disk of the usual shape."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import pytest

from steersman_common.volumes import failover, local
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, ext4_disk, fill_at_once
from tests.integration.volumes.failoverhosts import needs_btrfs
from tests.support.patience import wait_until


@pytest.mark.parametrize("mebibytes", [64, 1024])
def test_a_full_ext4_disk_is_recognized(disk: Disk, mebibytes: int) -> None:
    hog = ext4_disk(disk, mebibytes) / "hog"
    use = disk.use("2Gi", volumeMode="Block")
    disk.plugin.set_up(use)
    assert health.observe(use.volume, disk.notes).problem == ""
    fill_at_once(hog)
    assert health.observe(use.volume, disk.notes).problem == local.DISK_FULL


def has_turned_read_only(place: Path) -> bool:
    with suppress(OSError):
        (place / os.urandom(8).hex()).write_bytes(os.urandom(MIB))
        run("sync", "--file-system", str(place))
    return bool(os.statvfs(place).f_flag & os.ST_RDONLY)


@needs_btrfs
def test_a_failed_replicated_volume_is_reported_until_its_last_container_has_stopped(disk: Disk) -> None:
    hog = ext4_disk(disk) / "hog"
    use = disk.use("2Gi")
    use.volume.metadata.annotations[failover.REPLICATED] = "true"
    place, image = disk.plugin.set_up(use), diskimage.image_at(provisioned.path_of(use.volume))
    with (place / "row").open("w") as held_by_container:
        held_by_container.write("kept")
        held_by_container.flush()
        run("sync", "--file-system", str(place))
        run("fstrim", str(place))
        fill_at_once(hog)
        wait_until(lambda: has_turned_read_only(place), "the volume is read-only")
        hog.unlink()
        for _agent in ("removes its mounts", "starts afterwards"):
            assert health.observe(use.volume, disk.notes).problem == local.READ_ONLY
            with pytest.raises(layouts.InUseError):
                disk.plugin.set_up(use)
    wait_until(lambda: not loopdevices.is_mounted(image), "the kernel has released the image")
    assert (disk.plugin.set_up(use) / "row").read_text() == "kept"
    (place / "more").write_text("written")
