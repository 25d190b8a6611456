"""Removing a pod's volumes deletes only the pod's own files."""

import subprocess
import sys

import pytest

from node.host import mounts
from node.volumes.volumes import Volumes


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
from node.checks import storage
from node.host import mounts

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
