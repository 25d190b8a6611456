"""Programs find the floor of their disk in the Nodes."""

import json

import pytest

from steersman.types import Node
from steersman_common.nodes import conditionfields
from steersman_common.volumes.room import DiskFloor, DiskFloors, Floor, Space, disk_id, floor_of


def node(name, annotation):
    return Node.from_dict({"metadata": {"name": name, "annotations": {conditionfields.ANNOTATION: annotation}}})


def reporting(name, disk, size, lower=None):
    return node(name, conditionfields.annotation({DiskFloors((DiskFloor(disk, size, 1, lower),)): ""}))


def test_the_highest_floor_of_the_same_disk_applies(tmp_path):
    disk = disk_id(tmp_path)
    nodes = [reporting("low", disk, 1), reporting("high", disk, 2), reporting("elsewhere", "0-0-boot", 3)]
    assert floor_of(tmp_path, nodes) == Floor("high", Space(2, 1))


def test_temporary_files_get_the_lower_floor(tmp_path):
    nodes = [reporting("new", disk_id(tmp_path), 9, Space(2, 0))]
    assert floor_of(tmp_path, nodes, lower=True) == Floor("new", Space(2, 0))
    assert floor_of(tmp_path, nodes) == Floor("new", Space(9, 1))


def test_temporary_files_keep_the_floor_of_an_agent_that_erases_trash_at_the_threshold(tmp_path):
    disk = disk_id(tmp_path)
    old = node("old", json.dumps({"DiskPressure": {"floors": [{"disk": disk, "size": 5, "inodes": 1}]}}))
    assert floor_of(tmp_path, [old, reporting("new", disk, 9, Space(2, 0))], lower=True) == Floor("old", Space(5, 1))


@pytest.mark.parametrize("annotation", ["", "{}", "[]", '{"DiskPressure": {"floors": [1]}}'])
def test_a_node_without_valid_floors_sets_none(tmp_path, annotation):
    assert floor_of(tmp_path, [node("old", annotation), Node.from_dict({})]) is None
