"""A hand-made volume on the directory of a deleted volume."""

from unittest.mock import Mock

import pytest

from steersman.types import Pod
from steersman_common.gate.erasing import PathUser
from steersman_common.volumes import local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import inventory, pathusers, staging
from steersman_node.volumes.sources import handmade
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import preparation

NAME = "pvc-00000001-0000-0000-0000-000000000000"


def deleted_volume(directory):
    """A trashed volume whose directory has the file `pgdata/rows`."""
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SIZE: local.WATCHED}
    spec = {"local": {"path": str(directory / "volumes" / NAME)}, "capacity": {"storage": "1Mi"}}
    volume = PersistentVolume.from_dict(
        {"metadata": {"name": NAME, "uid": "old", "annotations": annotations}, "spec": spec}
    )
    path = preparation.prepare(volume, directory / "notes")
    inventory.describe(volume, directory / "notes")
    (path / "pgdata").mkdir()
    (path / "pgdata" / "rows").write_text("old")
    return TrashedVolume.from_dict({"spec": {"volumeUID": "old", "volume": volume.to_dict()}}), path


def hand_made(source, path):
    return PersistentVolume.from_dict(
        {
            "metadata": {"name": "own", "uid": "own"},
            "spec": {source: {"path": str(path)}, "claimRef": {"namespace": "shop", "name": "db"}},
        }
    )


def pod_with(source, path, sub_path=""):
    """A pod that mounts a path, and the PersistentVolumes that it needs."""
    is_direct = source == "pod"
    volume = {"hostPath": {"path": str(path)}} if is_direct else {"persistentVolumeClaim": {"claimName": "db"}}
    container = {"name": "db", "volumeMounts": [{"name": "v", "mountPath": "/data", "subPath": sub_path}]}
    spec = {"containers": [container], "volumes": [{"name": "v", **volume}]}
    pod = Pod.from_dict({"metadata": {"namespace": "shop", "uid": "pod"}, "spec": spec})
    return pod, [] if is_direct else [hand_made(source, path)]


def mount(source, path, sub_path="", others=()):
    pod, volumes = pod_with(source, path, sub_path)
    handmade.before_mount(pod, pod.spec.volumes[0], [*volumes, *others])


@pytest.mark.parametrize("source", ["local", "hostPath", "pod"])
@pytest.mark.parametrize(("root", "sub_path"), [(f"volumes/{NAME}/pgdata", ""), ("link", ""), ("volumes", NAME)])
def test_its_writes_outlast_the_trash_even_after_it_is_deleted(tmp_path, source, root, sub_path):
    trashed, path = deleted_volume(tmp_path)
    (tmp_path / "link").symlink_to(path)
    mount(source, tmp_path / root, sub_path)
    (path / "pgdata" / "rows").write_text("new")
    assert erasure.erase_unconfirmed(trashed, [])
    assert erasure.erase_trashed(trashed, tmp_path / "notes", [])
    assert (path / "pgdata" / "rows").read_text() == "new"


def test_it_is_found_by_its_real_path_if_the_volumes_directory_is_a_link(tmp_path):
    (tmp_path / "disk").mkdir()
    (tmp_path / "volumes").symlink_to("disk")
    trashed, path = deleted_volume(tmp_path)
    assert erasure.erase_trashed(trashed, tmp_path / "notes", [PathUser("own", str(tmp_path / "disk" / NAME))])
    assert path.exists()


def test_a_look_at_a_live_volume_does_not_keep_it_from_being_erased(tmp_path):
    trashed, path = deleted_volume(tmp_path)
    mount("hostPath", path, others=[PersistentVolume.from_dict(trashed.spec.volume)])
    assert (erasure.erase_trashed(trashed, tmp_path / "notes", []), path.exists()) == ("", False)


def test_a_pod_that_reached_a_live_volume_through_a_link_keeps_it_while_it_runs(tmp_path):
    trashed, path = deleted_volume(tmp_path)
    (tmp_path / "link").symlink_to(path)
    mount("pod", tmp_path / "link", others=[PersistentVolume.from_dict(trashed.spec.volume)])
    users = pathusers.of_users([], [pod_with("pod", tmp_path / "link")[0]])
    assert erasure.erase_trashed(trashed, tmp_path / "notes", users) == f"a pod uses {path}"


def test_a_full_disk_does_not_stop_the_pod(tmp_path, monkeypatch, caplog):
    _, path = deleted_volume(tmp_path)
    monkeypatch.setattr(inventory, "write_atomically", Mock(side_effect=OSError("No space left on device")))
    mount("local", path)
    assert "No space left" in caplog.text


def test_the_directories_of_another_provisioner_get_no_description(tmp_path):
    (path := tmp_path / NAME).mkdir()
    mount("hostPath", path)
    assert list(tmp_path.iterdir()) == [path]


def test_a_node_reports_it_only_if_it_has_data(tmp_path):
    assert handmade.with_data([hand_made("hostPath", tmp_path)]) == []
    (tmp_path / "rows").touch()
    assert handmade.with_data([hand_made("hostPath", tmp_path)]) == ["own"]


def test_a_real_volume_cannot_be_removed_as_a_temporary_one(tmp_path):
    _, path = deleted_volume(tmp_path)
    with pytest.raises(OSError, match="not a temporary volume"):
        staging.remove(path)
    assert path.exists()
