"""Programs find the floor of their disk in the Nodes."""

import pytest

from steersman.types import Node
from steersman_common.nodes import conditionfields
from steersman_common.volumes.room import DiskFloor, DiskFloors, Floor, Space, disk_id, floor_of


def node(name, annotation):
    return Node.from_dict({"metadata": {"name": name, "annotations": {conditionfields.ANNOTATION: annotation}}})


def reporting(name, disk, size):
    return node(name, conditionfields.annotation({DiskFloors((DiskFloor(disk, size, 1),)): ""}))


def test_the_highest_floor_of_the_same_disk_applies(tmp_path):
    disk = disk_id(tmp_path)
    nodes = [reporting("low", disk, 1), reporting("high", disk, 2), reporting("elsewhere", "0-0-boot", 3)]
    assert floor_of(tmp_path, nodes) == Floor("high", Space(2, 1))


@pytest.mark.parametrize("annotation", ["", "{}", "[]", '{"DiskPressure": {"floors": [1]}}'])
def test_a_node_without_valid_floors_sets_none(tmp_path, annotation):
    assert floor_of(tmp_path, [node("old", annotation), Node.from_dict({})]) is None
