"""The subPath of a hostPath volume, with real mounts."""

from pathlib import Path

import pytest

from node.host import mounts
from node.podspec.surroundings import Surroundings
from node.volumes.volumes import Volumes
from steersman.types import Pod
from steersman_common.kubelet.volumemounts import resolve_mounts


@pytest.fixture
def host(disk) -> Path:
    """A directory with shared propagation, as systemd gives to every mount."""
    directory = disk.folder / "host"
    directory.mkdir()
    mounts.mount_tmpfs(directory)
    mounts.share(directory)
    (directory / "logs/disk").mkdir(parents=True)
    (directory / "logs/name").write_text("logs")
    return directory


@pytest.fixture
def volumes(disk) -> Volumes:
    return Volumes(disk.folder / "state/pods")


def source_of(volumes: Volumes, host: Path) -> Path:
    """Return what the runtime would mount for the subPath `logs`."""
    container = {"name": "c", "volumeMounts": [{"name": "v", "mountPath": "/logs", "subPath": "logs"}]}
    spec = {"volumes": [{"name": "v", "hostPath": {"path": str(host)}}], "containers": [container]}
    pod = Pod.from_dict({"metadata": {"name": "p", "uid": "u"}, "spec": spec})
    volumes.set_up(pod, Surroundings())
    (mount,) = volumes.mounts(pod, resolve_mounts(pod, pod.spec.containers[0], {}))
    return Path(mount.source)


def test_a_link_that_replaces_the_sub_path_is_not_followed(volumes, host, tmp_path):
    (tmp_path / "name").write_text("outside")
    source = source_of(volumes, host)
    (host / "logs").rename(host / "moved")
    (host / "logs").symlink_to(tmp_path)
    assert (source / "name").read_text() == "logs"


@pytest.mark.parametrize("is_mounted_later", [False, True])
def test_a_disk_below_the_sub_path_is_visible_and_stays_mounted(volumes, host, is_mounted_later):
    if is_mounted_later:
        source_of(volumes, host)
    mounts.mount_tmpfs(host / "logs/disk")
    (host / "logs/disk/rows").write_text("1")
    for _container_start in range(2):
        assert (source_of(volumes, host) / "disk/rows").exists()
    volumes.tear_down("u")
    assert (host / "logs/disk/rows").exists()
    assert mounts.mounts_below(host.parent) == [host / "logs/disk", host]
