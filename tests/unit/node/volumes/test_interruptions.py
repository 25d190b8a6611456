"""Volumes whose files the agent writes, after a reboot or a crash of the agent."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod, Secret
from steersman_common.kubelet.payload import File
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.pods import atomicwriter
from steersman_node.volumes.pods.atomicwriter import write_payload
from steersman_node.volumes.pods.volumes import Volumes
from tests.unit.node.conftest import make_pod

SECRET = Secret.from_dict({"metadata": {"name": "login", "namespace": "default"}, "data": {"key": "eA=="}})
SOURCES = Surroundings(secrets={SECRET.key: SECRET})
MAIN = {"name": "main", "image": "busybox", "volumeMounts": [{"name": "v", "mountPath": "/key", "subPath": "key"}]}
POD = Pod.from_dict(make_pod(containers=[MAIN], volumes=[{"name": "v", "secret": {"secretName": "login"}}]))


def after_reboot(volumes: Volumes, fake_mounts: Any) -> Path:
    """Return the directory on which the Secret's tmpfs was mounted."""
    volumes.set_up(POD, SOURCES)
    directory = volumes.path(POD, POD.spec.volumes[0])
    fake_mounts.points.clear()
    shutil.rmtree(directory)
    directory.mkdir()
    return directory


def test_a_refresh_before_the_setup_writes_no_secret_to_the_disk(tmp_path: Path, fake_mounts: Any) -> None:
    volumes = Volumes(tmp_path)
    directory = after_reboot(volumes, fake_mounts)
    volumes.refresh(POD, SOURCES)
    assert list(directory.iterdir()) == []


def test_a_secret_that_an_earlier_agent_left_on_the_disk_moves_to_memory(tmp_path: Path, fake_mounts: Any) -> None:
    volumes = Volumes(tmp_path)
    directory = after_reboot(volumes, fake_mounts)
    write_payload(directory, {"key": File(b"x", 0o644)}, "data-1")
    covered = []
    fake_mounts.mount = lambda *_: covered.append(list(directory.iterdir())) or 0
    volumes.set_up(POD, SOURCES)
    assert covered == [[]]
    assert (directory / "key").read_text() == "x"


def test_files_that_a_running_container_has_on_the_disk_are_not_covered(tmp_path: Path, fake_mounts: Any) -> None:
    """Releases up to 0.9.0 could keep a downwardAPI volume on the disk."""
    source = {"downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}}
    pod = Pod.from_dict(make_pod(containers=[MAIN], volumes=[{"name": "v", **source}]))
    volumes = Volumes(tmp_path)
    volumes.set_up(pod, SOURCES)
    fake_mounts.points.clear()
    Volumes(tmp_path).set_up(pod, SOURCES)
    assert not fake_mounts.points
    assert (volumes.path(pod, pod.spec.volumes[0]) / "name").read_text() == "web"


def test_the_copy_of_a_secret_for_a_sub_path_is_not_swapped(tmp_path: Path, fake_mounts: Any) -> None:
    volumes, options = Volumes(tmp_path), []
    volumes.set_up(POD, SOURCES)
    fake_mounts.mount = lambda *arguments: options.append(arguments[-1].split(b",")) or 0
    volumes.mounts(POD, resolve_mounts(POD, POD.spec.containers[0], {}))
    assert options == [[b"mode=0755", b"noswap"]]


def test_an_update_that_was_cut_off_is_completed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_payload(tmp_path, {"old": File(b"1", 0o644)}, "data-1")
    files = {"new": File(b"2", 0o644)}
    with monkeypatch.context() as patch:
        patch.setattr(atomicwriter, "publish", lambda _: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            write_payload(tmp_path, files, "data-2")
    write_payload(tmp_path, files, "data-3")
    assert {entry.name for entry in tmp_path.iterdir()} == {"..data", "..data-2", "new"}
