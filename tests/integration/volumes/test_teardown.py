"""Setting up and removing a pod's volumes erases no other data."""

import os
import struct
import subprocess
import sys

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_node.host import mounts
from steersman_node.volumes.diskimages import loopdevices
from steersman_node.volumes.pods.kubeletpaths import KubeletPaths
from steersman_node.volumes.pods.volumes import Volumes


@pytest.mark.parametrize("data_dir", ["state", "link"])
def test_storage_that_is_mounted_inside_an_empty_dir_keeps_its_files(disk, data_dir):
    storage, volumes = disk.folder / "storage", disk.folder / "state/pods/u/volumes"
    for directory in (storage, volumes / "scratch/remote"):
        directory.mkdir(parents=True)
    (storage / "orders").write_text("1")
    (disk.folder / "link").symlink_to("state")
    mounts.mount(str(storage), volumes / "scratch/remote", flags=mounts.MS_BIND)  # as a Bidirectional sidecar does

    Volumes(disk.folder / data_dir / "pods").tear_down("u")

    assert (storage / "orders").exists()
    assert not volumes.exists()


def test_mount_points_can_have_any_bytes(tmp_path):
    script = r"""
import os
from pathlib import Path
from steersman_node.checks import storage
from steersman_node.host import mounts

points = [Path.cwd() / os.fsdecode(name) for name in (b"caf\xe9", b"a\rb", b"a - b", "a\u2028b".encode())]
for point in points:
    point.mkdir()
    mounts.mount_tmpfs(point)
    mounts.share(point)
    assert mounts.mounts_of(point.stat().st_dev) == [point]
    assert storage.read(point).type == "tmpfs"
assert sorted(mounts.mounts_below(Path.cwd())) == sorted(points)
"""
    private = ["unshare", "--mount"]  # other programs on this machine need not cope with these names
    subprocess.run([*private, sys.executable, "-c", script], cwd=tmp_path, check=True)


def test_a_disk_with_a_partition_table_is_not_formatted(disk):
    partition = struct.pack("<4xB3xII", 0x83, 2048, 2048)
    content = (bytes(446) + partition.ljust(64, b"\0") + b"\x55\xaa").ljust(4 << 20, b"\0")
    image = disk.folder / "partitioned.img"
    image.write_bytes(content)
    device = loopdevices.attach(image)
    with pytest.raises(ConfigError, match="partition table"):
        disk.plugin.set_up(disk.use("4Mi", made=False, path=str(device)))
    assert device.read_bytes() == content


def test_a_directory_with_mount_options_is_released_after_an_agents_restart(disk):
    storage = disk.folder / "storage"
    storage.mkdir()
    (storage / "orders").write_text("1")
    for _ in range(2):
        place = disk.plugin.set_up(disk.use("1Mi", made=False, path=str(storage), mountOptions=["noexec"]))
    assert os.statvfs(place).f_flag & os.ST_NOEXEC
    disk.plugin.tear_down(disk.user.uid)
    assert not mounts.mounts_below(disk.folder)
    assert (storage / "orders").exists()


def test_nothing_is_deleted_while_a_mount_remains(disk):
    storage, scratch = disk.folder / "storage", disk.folder / "pods/u/volumes/scratch"
    for directory in (storage, scratch / "remote"):
        directory.mkdir(parents=True)
    (storage / "orders").write_text("1")
    mounts.mount(str(storage), scratch / "remote", flags=mounts.MS_BIND)
    for _ in range(2):
        mounts.mount_tmpfs(scratch)  # these hide the first mount, so one teardown cannot unmount it
    volumes = Volumes(disk.folder / "pods")

    with pytest.raises(ConfigError, match="remote is still mounted"):
        volumes.tear_down("u")
    volumes.tear_down("u")

    assert (storage / "orders").exists()
    assert not scratch.exists()


def test_stacked_mounts_leave_nothing_at_the_kubelets_path(disk):
    source, kubelet = disk.folder / "token", disk.folder / "kubelet"
    for directory in (source, kubelet / "pods"):
        directory.mkdir(parents=True)
    paths = KubeletPaths(kubelet)
    paths.publish("u", "kubernetes.io~secret/token", source)
    mounts.mount_tmpfs(kubelet / "pods/u/volumes/kubernetes.io~secret/token")

    paths.unmount("u")

    assert not mounts.mounts_below(kubelet)
