"""Volumes that need more of a kernel than all have, project quotas and NFS. `tests/vm` runs them in a
guest, whose NFS server they start.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.sources.nfs import NfsPlugin
from steersman_node.volumes.trash import erasure
from tests.integration.volumes.conftest import MIB, Disk, fill
from tests.integration.volumes.transfers import Frame, Start, TransferHost

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]

MKFS = {"ext4": ("-O", "quota,project"), "xfs": ()}


@pytest.fixture(params=MKFS)
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Disk]:
    """One with project quotas."""
    image, place = tmp_path / "disk", tmp_path / "volumes"
    image.touch()
    os.truncate(image, 400 * MIB)
    run(f"mkfs.{request.param}", "-q", *MKFS[request.param], str(image))
    place.mkdir()
    run("mount", "-o", "loop,prjquota", str(image), str(place))
    yield Disk(tmp_path)
    mounts.unmount(place)
    image.unlink()


def fits(path: Path) -> int:
    """How many MiB a container's root can write, of 64. The host's own may pass every quota."""
    write = ["dd", "if=/dev/zero", f"of={path}", "bs=1M", "count=64", "conv=fsync"]
    subprocess.run(["setpriv", "--bounding-set=-sys_resource", *write], capture_output=True, check=False)
    return path.stat().st_size // MIB


async def test_a_full_image_becomes_a_directory_that_has_its_files_and_its_limit(disk: Disk) -> None:
    host = TransferHost(disk.folder)
    document = host.document(1)
    volume = host.assignments.volumes[document["metadata"]["name"]] = PersistentVolume.from_dict(document)
    image = layouts.Ext4Image(provisioned.path_of(volume))
    image.create(16 * MIB)
    written = fill(host.mount(document) / "rows")
    assert written > 16 * MIB

    frames = await host.call(Start.CONVERT, document, Frame(volume_end={}))
    assert (frames[-1].refused.message, image.image.exists()) == ("", False)
    place = host.mount(document)
    assert (place / "rows").stat().st_size == written
    (place / "rows").unlink()
    assert 14 <= fits(place / "new") <= 16


async def test_data_that_has_outgrown_its_claim_is_restored_and_gets_its_limit(disk: Disk) -> None:
    host = TransferHost(disk.folder)
    outgrown, restored = host.document(1, watched=True), host.document(2)
    rows = os.urandom(40 * MIB)
    (host.mount(outgrown) / "rows").write_bytes(rows)

    assert await host.restore(restored, await host.export(outgrown)) == ""
    place = host.mount(restored)
    assert (place / "rows").read_bytes() == rows
    (place / "rows").unlink()
    assert 14 <= fits(place / "new") <= 16


def test_a_claim_is_a_directory_that_is_full_alone_and_grows(disk: Disk) -> None:
    use = disk.use("16Mi")
    place = disk.plugin.set_up(use)
    assert not place.is_mount()
    assert 14 <= fits(place / "rows") <= 16
    full = disk.plugin.measure(use, place)
    assert (full.enforced, full.capacity) == (True, 16 * MIB)
    assert full.available <= 2 * MIB
    assert fits(place.with_name("neighbour")) == 64

    disk.plugin.refresh(disk.use("32Mi"))
    assert 30 <= fits(place / "rows") <= 32


def test_a_copy_has_a_quota_of_its_own_and_outlives_the_original(disk: Disk) -> None:
    use = disk.use("16Mi")
    place = disk.plugin.set_up(use)
    (place / "row").write_text("kept")
    disk.clone(disk.copy_of(place, "pvc-2", "32Mi"))
    copy = place.with_name("pvc-2")
    assert (copy / "row").read_text() == "kept"
    assert 30 <= fits(copy / "rows") <= 32
    assert 14 <= fits(place / "rows") <= 16

    erasure.delete_volume(use.volume, disk.notes, [])
    assert not place.exists()
    assert (copy / "row").read_text() == "kept"


def test_pods_share_a_directory_of_an_nfs_server(tmp_path: Path) -> None:
    exported = tmp_path / "exported"
    exported.mkdir()
    run("mount", "-t", "nfsd", "nfsd", "/proc/fs/nfsd")
    run("exportfs", "-i", "-o", "rw,fsid=0,no_root_squash", f"127.0.0.1:{exported}")
    subprocess.run(["rpc.mountd", "-N", "2", "-N", "3"], check=True)
    run("rpc.nfsd", "-N", "3", "--grace-time", "10", "--host", "127.0.0.1", "2")
    plugin, pod = NfsPlugin(tmp_path / "mounts"), Disk(tmp_path).user
    source = {"server": "127.0.0.1", "path": "/"}

    (plugin.set_up(VolumeUse(pod, "data", source)) / "row").write_text("kept")
    reader = plugin.set_up(VolumeUse(pod, "shown", {**source, "readOnly": True}))
    assert (reader / "row").read_text() == "kept"
    with pytest.raises(OSError, match="Read-only"):
        (reader / "other").touch()
    with pytest.raises(OSError, match="No such file"):
        plugin.set_up(VolumeUse(pod, "wrong", {**source, "path": "/nowhere"}))

    plugin.tear_down(pod.uid)
    assert not mounts.mounts_below(tmp_path)
    assert (exported / "row").read_text() == "kept"
