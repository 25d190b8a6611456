"""Where a lab's node keeps the host paths that pods mount. The test's directory stands for the user's machine."""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.host import mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.interface import VolumeError
from steersman_node.volumes.labpaths import labcopy
from steersman_node.volumes.labpaths.labdisk import LabDisk
from steersman_node.volumes.pods.volumes import Volumes
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.sources import handmade
from tests.support.objects import stored_pod

USER = 1000


class Node:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        (directory / "state").mkdir(parents=True)
        (directory / "mounts").write_text("\n".join(fields[0] for fields in mounts.table()))
        self.shared_paths = directory / "shared.json"
        self.shared_paths.write_text("[]")
        disk = LabDisk(directory / "state", self.shared_paths, directory / "mounts")
        self.volumes = Volumes(directory / "state/pods", lab_disk=disk)
        self.pods: list[Pod] = []

    def mounts(self, path: Path | str, kind: str = "", **mount: Any) -> dict[str, Path]:
        """Set up a new pod with a hostPath at /data, and return the sources of its mounts by destination."""
        container = {"volumeMounts": [{"name": "data", "mountPath": "/data", **mount}]}
        volume = {"name": "data", "hostPath": {"path": str(path), "type": kind}}
        pod = Pod.from_dict(stored_pod(f"pod-{len(self.pods)}", container=container, volumes=[volume]))
        self.pods.append(pod)
        self.volumes.set_up(pod, Surroundings())
        prepared = self.volumes.mounts(pod, resolve_mounts(pod, pod.spec.containers[0], {}))
        return {each.destination: Path(each.source) for each in prepared}

    def mount(self, path: Path | str, kind: str = "", **mount: Any) -> Path:
        return self.mounts(path, kind, **mount)["/data"]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    node = Node(tmp_path / "node")
    yield node
    for pod in node.pods:
        node.volumes.tear_down(pod.uid)
    for place in mounts.mounts_below(tmp_path):
        mounts.unmount(place)


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (home := tmp_path / "home").mkdir()
    (home / "thesis").write_text("mine")
    os.chown(home / "thesis", USER, USER)
    return home


def names(directory: Path) -> list[str]:
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*"))


@pytest.mark.parametrize("read_only", [False, True])
@pytest.mark.parametrize(("kind", "name"), [("", "a/b"), ("DirectoryOrCreate", "a/b"), ("FileOrCreate", "a")])
def test_a_missing_path_is_created_only_on_the_node(node, home, kind, name, read_only):
    place = node.mount(home / name, kind, readOnly=read_only)
    assert place.is_file() if kind == "FileOrCreate" else place.is_dir()
    assert names(home) == ["thesis"]
    assert node.mount(home / name) == place


def test_a_directory_that_is_prepared_after_a_failed_mount_is_found(node, home):
    with pytest.raises(VolumeError, match=f"hostPath type check failed: {home}/site is not a directory"):
        node.mount(home / "site", "Directory")
    (home / "site").mkdir()
    (home / "site/index.html").touch()
    assert names(node.mount(home / "site", "Directory")) == ["index.html"]


def test_a_file_is_copied_once_with_its_owner(node, home):
    place = node.mount(home / "thesis", "File")
    assert (place.read_text(), place.stat().st_uid) == ("mine", USER)
    place.write_text("changed")
    assert node.mount(home / "thesis", "File", readOnly=True).read_text() == "changed"
    assert (home / "thesis").read_text() == "mine"


def test_a_directory_starts_with_the_files_of_root_and_deleted_ones_stay_deleted(node, home):
    (home / "etc").mkdir(mode=0o750)
    (home / "etc/settings").touch()
    (home / "link").symlink_to("etc/settings")
    place = node.mount(home)
    assert names(place) == ["etc", "etc/settings", "link"]
    assert stat.S_IMODE((place / "etc").stat().st_mode) == 0o750
    (place / "etc/settings").unlink()
    assert names(node.mount(home)) == ["etc", "link"]
    assert names(node.mount(home.parent) / "home") == ["etc", "link"]


def test_a_large_directory_starts_empty_and_hides_nothing_from_readers_of_its_parts(node, home):
    with (home / "large").open("wb") as file:
        file.truncate(labcopy.MAX_BYTES)
    assert names(node.mount(home)) == []
    assert node.mount(home / "thesis", "File", readOnly=True) == home / "thesis"


def test_an_interrupted_copy_is_completed(node, home, monkeypatch):
    (home / "settings").write_text("whole")

    def fail(_source: Path, target: Path) -> None:
        target.write_text("wh")
        raise OSError("No space left on device")

    with monkeypatch.context() as patch, pytest.raises(VolumeError, match="No space left"):  # noqa: PT012
        patch.setattr(labcopy.shutil, "copy2", fail)
        node.mount(home)
    assert (node.mount(home) / "settings").read_text() == "whole"


@pytest.mark.parametrize("order", [("a", "a/b"), ("a/b", "a")])
def test_nested_paths_share_their_files(node, home, order):
    places = {name: node.mount(home / name) for name in order}
    (places["a/b"] / "note").touch()
    assert names(places["a"]) == ["b", "b/note"]


def test_a_read_only_path_stays_shared_and_shows_the_parts_that_the_node_has_written(node, home):
    (home / "out").mkdir()
    written = node.mount(home / "out")
    node.mount(home / "only-on-the-node")
    assert node.mounts(home, readOnly=True) == {"/data": home, "/data/out": written}


@pytest.mark.parametrize("path", ["/", "/dev", "/dev/null", "/proc", "/proc/self/ns/net", "/sys/fs/cgroup"])
def test_the_kernels_paths_stay(node, path):
    assert node.mounts(path) == {"/data": Path(path)}


def test_a_socket_stays(node, home):
    os.mknod(home / "socket", stat.S_IFSOCK)
    assert node.mount(home / "socket", "Socket") == home / "socket"


def test_a_mount_of_the_node_stays_also_inside_a_written_directory(node, home):
    (disk := home / "disks/one").mkdir(parents=True)
    mounts.mount_tmpfs(disk)
    assert node.mount(disk / "data") == disk / "data"
    sources = node.mounts(home)
    assert sources["/data/disks/one"] == disk
    assert names(sources["/data"]) == ["disks", "disks/one"]
    assert node.mount(home, subPath="disks/one").samefile(disk)


def test_a_provisioned_directory_on_the_machine_can_be_taken_over(node, home):
    (data := home / "pvc-0a1b2c3d-0000-4000-8000-000000000000").mkdir()
    provisioned.description_of(data).write_text("{}")
    assert node.mount(data) == data


@pytest.mark.parametrize("target", ["{home}", "../../home", "../" * 30 + "{home}"])
@pytest.mark.parametrize("is_on_node", [False, True])
def test_a_link_leads_no_write_to_the_machine(node, home, tmp_path, target, is_on_node):
    (directory := tmp_path / "a/b").mkdir(parents=True)
    ((node.mount(directory) if is_on_node else directory) / "link").symlink_to(target.format(home=home))
    (node.mount(directory / "link") / "note").touch()
    assert names(home) == ["thesis"]
    assert names(node.mount(home)) == ["note"]


def test_a_link_in_a_mount_of_the_node_leads_no_write_to_the_machine(node, home, tmp_path):
    (run := tmp_path / "run").mkdir()
    mounts.mount_tmpfs(run)
    (run / "link").symlink_to(home)
    for path in (run / "link", run / "../home", f"/dev/..{home}", f"/{home}/"):
        assert node.mount(path) == node.mount(home) != home


@pytest.mark.parametrize(("target", "message"), [("/", "leads to the / of"), ("link", "Too many levels")])
def test_a_link_to_the_root_or_to_itself_is_refused(node, home, target, message):
    (node.mount(home) / "link").symlink_to(target)
    with pytest.raises(VolumeError, match=message):
        node.mount(home / "link")


@pytest.mark.parametrize("name", [".", "new/part"])
def test_a_sub_path_of_the_root_is_on_the_node(node, home, name):
    place = node.mount("/", subPath=str((home / name).relative_to("/")))
    (place / "note").touch()
    assert names(home) == ["thesis"]
    assert names(node.mount(home / name, readOnly=True)) == ["note"]


def test_a_read_only_sub_path_creates_nothing_on_the_machine(node, home):
    assert names(node.mount(home, subPath="part", readOnly=True)) == []
    assert names(home) == ["thesis"]


def test_a_sub_path_cannot_lead_out_of_its_volume(node, home, tmp_path):
    (node.mount(tmp_path / "data") / "link").symlink_to(home)
    with pytest.raises(VolumeError, match="resolves to a path outside"):
        node.mount(tmp_path / "data", subPath="link")


def test_the_paths_that_the_lab_lists_stay_also_inside_a_written_directory(node, home):
    (home / "kept").mkdir()
    node.shared_paths.write_text(json.dumps([str(home / "kept")]))
    assert node.mount(home / "kept/part") == home / "kept/part"
    sources = node.mounts(home)
    assert sources["/data"] != home
    assert sources["/data/kept"] == home / "kept"


def test_all_paths_stay_until_the_lab_has_its_list(node, home):
    node.shared_paths.unlink()
    assert node.mount(home) == home


def test_a_recovery_learns_of_a_hand_made_volumes_data_on_the_node(node, home):
    (node.mount(home / "data") / "table").touch()
    volume = PersistentVolume.from_dict({"metadata": {"name": "own"}, "spec": {"local": {"path": f"{home}/data"}}})
    assert handmade.with_data([volume], node.volumes.lab.find) == ["own"]
