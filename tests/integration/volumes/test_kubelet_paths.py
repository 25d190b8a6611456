"""Volumes and logs at the kubelet's paths, with real mounts."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman.types.core import Container
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.host import mounts
from steersman_node.pods import podlogs
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.pods.kubeletpaths import KUBELET_STATE
from steersman_node.volumes.pods.volumes import Volumes

VOLUMES = [
    {"name": "scratch", "emptyDir": {}},
    {"name": "memory", "emptyDir": {"medium": "Memory"}},
    {"name": "about", "downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
]
METADATA = {"name": "db", "namespace": "default", "uid": "uid-db"}
POD = Pod.from_dict({"metadata": METADATA, "spec": {"containers": [{"name": "main"}], "volumes": VOLUMES}})


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    for directory in ("kubelet/pods", "pods", "disk"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "disk" / "table").write_text("rows")
    yield tmp_path
    for point in mounts.mounts_below(tmp_path):
        mounts.unmount(point)


def set_up(root: Path, kubelet_dir: Path | None) -> Volumes:
    claim = {"metadata": {"namespace": "default", "name": "data", "uid": "c"}, "spec": {"volumeName": "pv-1"}}
    volume = {"metadata": {"name": "pv-1"}, "spec": {"local": {"path": str(root / "disk")}, "claimRef": {"uid": "c"}}}
    around = Surroundings(
        claims={"default/data": PersistentVolumeClaim.from_dict(claim)},
        persistent_volumes={"pv-1": PersistentVolume.from_dict(volume)},
    )
    volumes = Volumes(root / "pods", kubelet_dir=kubelet_dir)
    volumes.set_up(POD, around)
    return volumes


def test_an_adopted_pods_volumes_appear_once_and_their_data_outlives_them(root: Path) -> None:
    earlier_release = set_up(root, None)
    (earlier_release.path(POD, POD.spec.volumes[1]) / "cache").write_text("warm")
    set_up(root, root / "kubelet")
    volumes = set_up(root, root / "kubelet")
    directory = root / "kubelet/pods/uid-db/volumes"
    assert sorted(str(point.relative_to(directory)) for point in mounts.mounts_below(directory)) == [
        "kubernetes.io~downward-api/about",
        "kubernetes.io~empty-dir/memory",
        "kubernetes.io~empty-dir/scratch",
        "kubernetes.io~local-volume/pv-1",
    ]
    assert (directory / "kubernetes.io~empty-dir/memory/cache").read_text() == "warm"
    (directory / "kubernetes.io~local-volume/pv-1/restored").write_text("")
    volumes.tear_down(POD.uid)
    assert (mounts.mounts_below(root), list((root / "kubelet/pods").iterdir())) == ([], [])
    assert sorted(path.name for path in (root / "disk").iterdir()) == ["restored", "table"]


def test_a_mount_that_a_repair_removed_is_back_when_a_container_starts(root: Path) -> None:
    volumes = set_up(root, root / "kubelet")
    place = root / "kubelet/pods/uid-db/volumes/kubernetes.io~local-volume/pv-1"
    mounts.unmount(place)
    place.rmdir()
    container = Container.from_dict({"name": "main", "volumeMounts": [{"name": "data", "mountPath": "/d"}]})
    volumes.mounts(POD, resolve_mounts(POD, container, {}))
    assert (place / "table").read_text() == "rows"


def test_a_pod_without_volumes_has_a_directory(root: Path) -> None:
    pod = Pod.from_dict({"metadata": METADATA, "spec": {"containers": []}})
    Volumes(root / "pods", kubelet_dir=root / "kubelet").set_up(pod, Surroundings())
    assert (root / "kubelet/pods/uid-db").is_dir()


def test_a_real_kubelets_directories_are_left_alone(root: Path, caplog: pytest.LogCaptureFixture) -> None:
    (root / "kubelet" / KUBELET_STATE).touch()
    set_up(root, root / "kubelet")
    assert not list((root / "kubelet/pods").iterdir())
    assert "belongs to a kubelet" in caplog.text

    (root / "log/pods").mkdir(parents=True)
    mounts.mount_tmpfs(root / "log/pods")
    (root / "log/pods/theirs").touch()
    podlogs.bind_mount(root / "logs", root / "log")
    assert [path.name for path in (root / "log").glob("**/*")] == ["pods", "theirs"]
    assert "contains other files" in caplog.text


def test_the_log_directories_are_mounted_once(root: Path) -> None:
    for _ in range(2):
        podlogs.bind_mount(root / "logs", root / "log")
        (root / "logs/default_db_uid-db").mkdir(exist_ok=True)
    assert sorted(mounts.mounts_below(root)) == [root / "log/containers", root / "log/pods"]


def test_the_mounts_of_a_deleted_data_directory_are_replaced(root: Path) -> None:
    podlogs.bind_mount(root / "old/logs", root / "log")
    shutil.rmtree(root / "old")
    podlogs.bind_mount(root / "new/logs", root / "log")
    assert (root / "log/pods").samefile(root / "new/logs")
    assert sorted(mounts.mounts_below(root)) == [root / "log/containers", root / "log/pods"]
