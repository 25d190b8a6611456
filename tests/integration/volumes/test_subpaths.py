"""The subPath of a hostPath volume, with real mounts."""

import errno
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.types import Pod
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.host import mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.pods.volumes import Volumes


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


def source_of(volumes: Volumes, host: Path, sub_path: str = "logs", propagation: str = "None", uid: str = "u") -> Path:
    """Return what the runtime would mount for a subPath."""
    volume_mount = {"name": "v", "mountPath": "/logs", "subPath": sub_path, "mountPropagation": propagation}
    container = {"name": "c", "volumeMounts": [volume_mount]}
    spec = {"volumes": [{"name": "v", "hostPath": {"path": str(host)}}], "containers": [container]}
    pod = Pod.from_dict({"metadata": {"name": "p", "uid": uid}, "spec": spec})
    volumes.set_up(pod, Surroundings())
    (mount,) = volumes.mounts(pod, resolve_mounts(pod, pod.spec.containers[0], {}))
    return Path(mount.source)


@pytest.mark.parametrize("propagation", ["None", "Bidirectional"])
@pytest.mark.parametrize("state", ["state", "host/logs/state"])
def test_a_link_that_replaces_the_sub_path_is_not_followed(host, tmp_path, propagation, state):
    (tmp_path / "name").write_text("outside")
    source = source_of(Volumes(tmp_path / state / "pods"), host, propagation=propagation)
    if source.is_relative_to(host / "logs/state"):  # the agent's directory moves too
        source = host / "moved" / source.relative_to(host / "logs")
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


def test_a_container_restarts_after_the_host_mounted_a_disk_on_the_sub_path(volumes, host):
    source_of(volumes, host)
    mounts.mount_tmpfs(host / "logs")
    (host / "logs/name").write_text("disk")
    assert (source_of(volumes, host) / "name").read_text() == "disk"
    volumes.tear_down("u")
    assert mounts.mounts_below(host.parent) == [host / "logs", host]


def test_a_pod_is_torn_down_although_its_sub_path_is_stale(volumes, host, monkeypatch):
    """Unlike umount(2), mount(2) asks an NFS server about its target."""
    source_of(volumes, host)
    monkeypatch.setattr(mounts, "mount", Mock(side_effect=OSError(errno.ESTALE, "Stale file handle")))
    volumes.tear_down("u")
    assert mounts.mounts_below(host.parent) == [host]


def test_the_hosts_disk_stays_mounted_if_the_agent_was_killed_while_it_mounted(volumes, host, monkeypatch):
    mounts.mount_tmpfs(host / "logs/disk")
    with monkeypatch.context() as killed:
        killed.setattr("steersman_node.volumes.files.subpath.isolate", Mock())
        source_of(volumes, host)
    volumes.tear_down("u")
    assert mounts.mounts_below(host.parent) == [host / "logs/disk", host]


def test_a_file_can_be_its_own_sub_path(volumes, host):
    assert source_of(volumes, host / "logs/name", ".").read_text() == "logs"


def test_a_sub_path_that_is_an_automount_point_is_mounted_first(volumes, host):
    """In debugfs, `tracing` is such a point, and needs no daemon."""
    try:
        mounts.mount("none", host / "logs", "debugfs", mounts.MS_RDONLY)
    except OSError:
        pytest.skip("debugfs cannot be mounted")
    if "tracing" not in [path.name for path in (host / "logs").iterdir()]:
        pytest.skip("this kernel does not mount tracefs in debugfs")
    assert mounts.type_at(source_of(volumes, host, "logs/tracing")) == "tracefs"
    assert mounts.is_mount(host / "logs/tracing")


@pytest.mark.parametrize("clean_up", ["start", "teardown", "new agent"])
def test_removing_a_bidirectional_pin_leaves_all_mounts_and_files_of_the_host(volumes, host, clean_up):
    mounts.mount_tmpfs(host / "logs/disk")
    (host / "logs/disk/rows").write_text("1")
    for _container_start in range(2):
        source = source_of(volumes, host, propagation="Bidirectional")
    (source / "new").mkdir()
    mounts.mount_tmpfs(source / "new")
    if clean_up == "start":
        volumes.start_pins.release("u", "c")
    elif clean_up == "teardown":
        volumes.tear_down("u")
    else:
        Volumes(host.parent / "state/pods").start_pins.release("u")
    assert set(mounts.mounts_below(host.parent)) == {host / "logs/disk", host / "logs/new", host}
    assert (host / "logs/disk/rows").exists()


def test_a_start_leaves_the_pins_of_other_containers(volumes, host):
    source = source_of(volumes, host, propagation="Bidirectional")
    volumes.start_pins.release("u", "other")
    assert (source / "name").exists()


def test_a_disk_that_the_host_mounts_on_a_bidirectional_sub_path_stays(volumes, host):
    mounts.mount_tmpfs(host / "logs/disk")
    source_of(volumes, host, propagation="Bidirectional")
    mounts.mount_tmpfs(host / "logs")
    volumes.tear_down("u")
    assert mounts.mounts_below(host.parent) == [host / "logs/disk", host / "logs", host]


@pytest.mark.parametrize("propagation", ["None", "Bidirectional"])
def test_pins_that_contain_the_agents_directory_do_not_copy_each_other(host, propagation):
    mounts.mount_tmpfs(host / "logs/disk")
    volumes = Volumes(host / "logs/state/pods")
    uids = "abcde"
    for uid in uids:
        source_of(volumes, host, propagation=propagation, uid=uid)
    assert len([point for point in mounts.mounts_below(host) if point.name == "disk"]) == 1 + len(uids)
    for uid in uids:
        volumes.tear_down(uid)
    assert mounts.mounts_below(host) == [host / "logs/disk"]
    assert (host / "logs/name").exists()
