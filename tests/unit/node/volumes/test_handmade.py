"""A hand-made volume on the directory of a deleted volume."""

from unittest.mock import Mock

import pytest

from node.podspec.environment import ConfigError, Surroundings
from node.state.persistentvolumes import PersistentVolume
from node.volumes import erasure, handmade, inventory, provisioned, staging
from node.volumes.hostpath import HostPathPlugin
from node.volumes.local import LocalPlugin
from node.volumes.plugin import VolumeUse
from steersman_common import localvolumes as local
from steersman_common.gate.erasing import PathUser
from steersman_common.trash import TrashedVolume

NAME = "pvc-00000001-0000-0000-0000-000000000000"


def deleted_volume(directory):
    """A trashed volume whose directory has the file `pgdata/rows`."""
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SIZE: local.WATCHED}
    spec = {"local": {"path": str(directory / "volumes" / NAME)}, "capacity": {"storage": "1Mi"}}
    volume = PersistentVolume.from_dict(
        {"metadata": {"name": NAME, "uid": "old", "annotations": annotations}, "spec": spec}
    )
    path = provisioned.prepare(volume, directory / "notes")
    inventory.describe(volume, directory / "notes")
    (path / "pgdata").mkdir()
    (path / "pgdata" / "rows").write_text("old")
    return TrashedVolume.from_dict({"spec": {"volumeUID": "old", "volume": volume.to_dict()}}), path


def hand_made(source, path):
    return PersistentVolume.from_dict(
        {"metadata": {"name": "own", "uid": "own"}, "spec": {source: {"path": str(path)}}}
    )


def mount(directory, source, path, **surroundings):
    plugin = HostPathPlugin() if source == "hostPath" else LocalPlugin(directory / "notes", directory / "mounts")
    volume = hand_made(source, path)
    return plugin.set_up(VolumeUse(Mock(), "v", volume.spec[source], volume, True, Surroundings(**surroundings)))


@pytest.mark.parametrize("source", ["local", "hostPath"])
@pytest.mark.parametrize("through_link", [False, True])
def test_its_writes_outlast_the_trash_even_after_it_is_deleted(tmp_path, source, through_link):
    trashed, path = deleted_volume(tmp_path)
    (tmp_path / "link").symlink_to(path)
    (mount(tmp_path, source, (tmp_path / "link" if through_link else path) / "pgdata") / "rows").write_text("new")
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
    mount(tmp_path, "hostPath", path, persistent_volumes={NAME: PersistentVolume.from_dict(trashed.spec.volume)})
    assert (erasure.erase_trashed(trashed, tmp_path / "notes", []), path.exists()) == ("", False)


def test_the_empty_mount_point_of_a_disk_image_is_not_given_to_a_pod(tmp_path):
    (path := tmp_path / NAME).mkdir()
    staging.image_at(path).touch()
    with pytest.raises(ConfigError, match="disk image beside it"):
        mount(tmp_path, "local", path)


def test_the_directories_of_another_provisioner_get_no_description(tmp_path):
    (path := tmp_path / NAME).mkdir()
    mount(tmp_path, "hostPath", path)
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
