from dataclasses import replace
from pathlib import Path

import pytest

from steersman_node.checks.storage import FileSystem, judge_space, judge_type, mount_of
from steersman_node.checks.system import System

GIB = 1 << 30
DISK = FileSystem(Path("/var/lib/containerd"), "/", "ext4", size=500 * GIB, free=100 * GIB, free_inodes=1_000_000)


@pytest.mark.parametrize(
    ("kind", "zfs", "status"),
    [
        ("ext4", (), "ok"),
        ("btrfs", (), "ok"),
        ("nfs4", (), "error"),  # https://github.com/k3s-io/k3s/issues/3266
        ("overlay", (), "error"),  # https://github.com/k3s-io/k3s/issues/2755
        ("zfs", (2, 1), "error"),  # https://github.com/k3s-io/k3s/issues/66
        ("zfs", (2, 2), "ok"),
        ("zfs", (), "ok"),
        ("fuse.sshfs", (), "warning"),
        ("tmpfs", (), "warning"),
    ],
)
def test_file_systems_below_overlayfs(kind, zfs, status):
    assert judge_type(replace(DISK, type=kind, zfs_version=zfs), System())[0].status == status


def test_a_large_disk_under_the_nodes_threshold_says_how_much_is_missing():
    assert judge_space(replace(DISK, free=50 * GIB))[0].status == "ok"
    (finding,) = judge_space(replace(DISK, free=40 * GIB))
    assert finding.status == "warning"
    assert "DiskPressure" in finding.message
    assert "10.0 GiB more" in finding.message
    assert judge_space(replace(DISK, free=40 * GIB), runs_pods=False)[0].status == "ok"


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"free": 100 << 20}, "error"),
        ({"free": GIB, "size": 4 * GIB}, "warning"),
        ({"free_inodes": 500}, "warning"),
        ({"free_inodes": None}, "ok"),
    ],
)
def test_space_and_inodes(changes, status):
    assert judge_space(replace(DISK, **changes))[0].status == status


def test_the_visible_mount_is_found():
    mountinfo = (
        "20 1 0:1 / /var/lib rw - xfs /dev/b rw\n"
        "1 0 0:2 / / rw shared:1 - ext4 /dev/a rw\n"
        "21 1 0:3 / /srv/my\\040disk/hidden rw - nfs4 host:/ rw\n"
        "22 1 0:4 / /srv/my\\040disk rw - btrfs /dev/c rw\n"
    )
    table = [line.split() for line in mountinfo.splitlines()]
    assert mount_of(Path("/var/lib/containerd"), table) == ("/var/lib", "xfs")
    assert mount_of(Path("/var/library"), table) == ("/", "ext4")
    assert mount_of(Path("/srv/my disk/hidden/x"), table) == ("/srv/my disk", "btrfs")
