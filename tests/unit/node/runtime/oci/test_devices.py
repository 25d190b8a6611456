"""Devices that a pod names."""

import pytest

from steersman_node.runtime.interface import Device
from steersman_node.runtime.oci.devices import named_devices


def test_a_directory_gives_the_devices_that_its_links_name(tmp_path):
    for name, target in {"usb-1": "/dev/null", "gone": "/dev/missing", "stdout": "/dev/null", "all": "/dev"}.items():
        (tmp_path / name).symlink_to(target)
    devices, rules = named_devices([Device(str(tmp_path), "/dev/serial/by-id", permissions="r")])
    assert [device["path"] for device in devices] == ["/dev/serial/by-id/usb-1"]
    assert rules == [{"allow": True, "type": "c", "major": 1, "minor": 3, "access": "r"}]


def test_a_link_to_an_unplugged_device_is_named_in_the_error(tmp_path):
    (tmp_path / "usb-1").symlink_to("ttyUSB0")
    with pytest.raises(OSError, match=r"the node has no device /.*/usb-1"):
        named_devices([Device(str(tmp_path / "usb-1"), "/dev/ttyUSB0")])
