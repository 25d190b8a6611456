"""The drill `full-disk` does not make a node erase a user's trash."""

from unittest.mock import MagicMock

import pytest

from steersman_common.volumes.trash import TrashedVolume
from steersman_lab.drill.drills import DRILLS, Scene
from steersman_lab.topology import LabError


def scene_with_trash(node="one", namespace="shop", **metadata):
    volume = {"spec": {"claimRef": {"namespace": namespace, "name": "data-db-0"}}}
    trashed = TrashedVolume.from_dict({"metadata": metadata, "spec": {"node": node, "volume": volume}})
    scene = MagicMock(Scene, leader="one", hosts=MagicMock(), client=MagicMock())
    scene.client.members().etcd = False
    scene.client.list().items = [trashed]
    return scene


@pytest.mark.parametrize("namespace", ["shop", "drill-backup"])
def test_a_disk_with_a_users_trash_is_not_filled(namespace):
    scene = scene_with_trash(namespace=namespace)
    with pytest.raises(LabError, match=f"could erase {namespace}/data-db-0"), DRILLS["full-disk"].fault(scene):
        pass
    scene.hosts.disk.assert_not_called()


@pytest.mark.parametrize(
    "trash", [{"node": "two"}, {"namespace": "drill-x7k2p9"}, {"deletionTimestamp": "2026-01-01T00:00:00Z"}]
)
def test_other_trash_is_no_obstacle(trash):
    with DRILLS["full-disk"].fault(scene_with_trash(**trash)) as fault:
        assert fault == "one's disk is full"
