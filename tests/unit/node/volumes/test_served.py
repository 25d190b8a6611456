"""Volumes of plug-ins, and who may still be at work on them when their pod ends."""

from __future__ import annotations

import threading
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from steersman.types import Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_common.volumes.data import SWAPPING
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.runtime.interface import Device
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.interface import VolumeError
from steersman_node.volumes.plugin import VolumePlugin, VolumeUse
from steersman_node.volumes.pods.volumes import Volumes
from steersman_node.volumes.sources import hostpath
from tests.support.patience import PATIENCE_S


class Slow(VolumePlugin):
    """Has a disk that answers when the test lets it."""

    source = "slow"

    def __init__(self) -> None:
        self.called, self.answer = threading.Event(), threading.Event()
        self.mounted: set[str] = set()

    def set_up(self, use: VolumeUse) -> Path:
        self.called.set()
        assert self.answer.wait(PATIENCE_S)
        self.mounted.add(use.pod.uid)
        return Path("/dev/zero")

    def tear_down(self, pod_uid: str) -> None:
        self.mounted.discard(pod_uid)


def around(mode: str, *access: str) -> Surroundings:
    claim = {"metadata": {"namespace": "default", "name": "data", "uid": "c"}, "spec": {"volumeName": "pv"}}
    spec = {"slow": {}, "volumeMode": mode, "accessModes": list(access), "claimRef": {"uid": "c"}}
    return Surroundings(
        claims={"default/data": PersistentVolumeClaim.from_dict(claim)},
        persistent_volumes={
            "pv": PersistentVolume.from_dict({"metadata": {"name": "pv", "annotations": {}}, "spec": spec})
        },
    )


def user(pod: Any, **container: Any) -> Pod:
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data", "readOnly": True}}]
    return Pod.from_dict(pod(volumes=volumes, containers=[{"name": "c", "image": "i", **container}]))


def test_nothing_stays_mounted_for_a_pod_that_ended_while_its_disk_was_slow(pod: Any, tmp_path: Path) -> None:
    slow, found = Slow(), user(pod)
    volumes = Volumes(tmp_path, [slow])
    late = threading.Thread(target=volumes.set_up, args=(found, around("Filesystem")))
    end = threading.Thread(target=volumes.tear_down, args=(found.uid,))
    late.start()
    assert slow.called.wait(PATIENCE_S)
    end.start()
    slow.answer.set()
    late.join(PATIENCE_S)
    end.join(PATIENCE_S)
    assert slow.mounted == set()


@pytest.mark.parametrize(("gid", "groups"), [("1234", (1234,)), ("staff", ()), ("4294967295", ())])
def test_a_volumes_gid_annotation_gives_the_pod_that_group(pod: Any, tmp_path: Path, gid: str, groups: Any) -> None:
    slow, surroundings = Slow(), around("Filesystem")
    slow.answer.set()
    surroundings.persistent_volumes["pv"].metadata.annotations["pv.beta.kubernetes.io/gid"] = gid
    volumes = Volumes(tmp_path, [slow])
    volumes.set_up(user(pod), surroundings)
    assert volumes.groups(user(pod)) == groups


def test_a_block_volume_is_a_device_and_no_directory(pod: Any, tmp_path: Path) -> None:
    slow = Slow()
    slow.answer.set()
    volumes = Volumes(tmp_path, [slow])
    device = {"volumeDevices": [{"name": "v", "devicePath": "/dev/data"}]}
    mount = {"volumeMounts": [{"name": "v", "mountPath": "/data"}]}
    found = user(pod, **device)
    volumes.set_up(found, around("Block"))
    assert volumes.devices(found, found.spec.containers[0]) == [Device("/dev/zero", "/dev/data", read_only=True)]
    with pytest.raises(VolumeError, match="volume v has volumeMode Block, but is specified in volumeMounts"):
        volumes.mounts(found, resolve_mounts(found, user(pod, **mount).spec.containers[0], {}))
    volumes.set_up(user(pod), around("Filesystem"))
    with pytest.raises(VolumeError, match="volume v has volumeMode Filesystem, but is specified in volumeDevices"):
        volumes.devices(found, found.spec.containers[0])


@pytest.mark.parametrize(
    ("mode", "field", "path"), [("Block", "volumeMounts", "mountPath"), ("Filesystem", "volumeDevices", "devicePath")]
)
def test_a_volume_in_the_wrong_mode_is_not_mounted(pod: Any, tmp_path: Path, mode: str, field: str, path: str) -> None:
    slow = Slow()
    slow.answer.set()
    with pytest.raises(VolumeError, match=f"volume v has volumeMode {mode}, but is specified in {field}"):
        Volumes(tmp_path, [slow]).set_up(user(pod, **{field: [{"name": "v", path: "/data"}]}), around(mode))
    assert slow.mounted == set()


def test_a_pod_that_is_torn_down_between_two_volumes_does_not_get_the_second(
    pod: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    slow = Slow()
    slow.answer.set()
    volumes = Volumes(tmp_path, [slow])
    sources = [{"name": "h", "hostPath": {"path": "/"}}, {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]
    found = Pod.from_dict(pod(volumes=sources))
    monkeypatch.setattr(hostpath, "check", lambda *_: volumes.tear_down(found.uid))
    with pytest.raises(VolumeError, match="no longer exists"):
        volumes.set_up(found, around("Filesystem"))
    assert slow.mounted == set()


def test_a_pod_gets_no_volume_that_is_on_another_node(pod: Any, tmp_path: Path) -> None:
    slow = Slow()
    slow.answer.set()
    volumes, there = Volumes(tmp_path, [slow]), around("Filesystem")
    there.persistent_volumes["pv"].spec["nodeAffinity"] = {
        "required": {
            "nodeSelectorTerms": [
                {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-1"]}]}
            ]
        }
    }
    with pytest.raises(VolumeError, match='"pv" is on node-1, not on node-2'):
        volumes.set_up(user(pod), replace(there, node="node-2"))
    volumes.set_up(user(pod), replace(there, node="node-1"))


def test_a_read_write_once_pod_volume_is_one_pods_until_that_is_gone(pod: Any, tmp_path: Path) -> None:
    slow = Slow()
    slow.answer.set()
    volumes, alone = Volumes(tmp_path, [slow]), around("Filesystem", "ReadWriteOncePod")
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "data"}}
    first, second = (Pod.from_dict(pod(name, volumes=[volume])) for name in ("first", "second"))
    volumes.set_up(first, alone)
    volumes.set_up(first, alone)
    with pytest.raises(VolumeError, match="is already in use by another pod"):
        volumes.set_up(second, alone)
    volumes.tear_down(first.uid)
    volumes.set_up(second, alone)
    assert slow.mounted == {second.uid}


@pytest.mark.parametrize(
    ("metadata", "spec", "source", "message"),
    [
        ({"name": "other"}, {"slow": {}}, "persistentVolumeClaim", "not found"),
        ({"uid": "recreated"}, {"slow": {}}, "persistentVolumeClaim", "is not bound"),
        ({"annotations": {SWAPPING: "backup-7"}}, {"slow": {}}, "persistentVolumeClaim", "backup-7"),
        ({}, {"slow": {}}, "ephemeral", "was not created for pod"),
        ({}, {"rbd": {}}, "persistentVolumeClaim", "CSI driver rbd.csi.ceph.com"),
        ({}, {"iscsi": {}}, "persistentVolumeClaim", "iscsi is not supported"),
    ],
)
def test_a_claim_that_the_pod_cannot_use_is_not_mounted(pod, tmp_path, metadata, spec, source, message):
    name = f"{pod()['metadata']['name']}-v"
    document = pod(volumes=[{"name": "v", source: {"claimName": name}}])
    claim = PersistentVolumeClaim.from_dict(
        {"metadata": {"namespace": "default", "name": name, "uid": "c", **metadata}, "spec": {"volumeName": "pv"}}
    )
    volume = PersistentVolume.from_dict({"metadata": {"name": "pv"}, "spec": {"claimRef": {"uid": "c"}, **spec}})
    surroundings, plugin = Surroundings(claims={claim.key: claim}, persistent_volumes={"pv": volume}), Slow()
    plugin.answer.set()
    with pytest.raises(VolumeError, match=message):
        Volumes(tmp_path, [plugin]).set_up(Pod.from_dict(document), surroundings)
    assert not plugin.mounted


def test_a_failed_unmount_deletes_nothing_and_does_not_stop_other_plugins(tmp_path):
    broken, other = Mock(source="broken", **{"tear_down.side_effect": OSError("busy")}), Mock(source="other")
    (tmp_path / "u/volumes/v").mkdir(parents=True)
    with pytest.raises(OSError, match="busy"):
        Volumes(tmp_path, [broken, other]).tear_down("u")
    other.tear_down.assert_called_once_with("u")
    assert (tmp_path / "u/volumes/v").exists()
