"""A container gets the devices in its options only if its pod's spec permits them."""

import pytest

from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, ContainerOptions, encoded
from steersman_common.pods.nodedevices import TUN_DEVICE, NodeDevice
from steersman_node.runtime.interface import Device

DISK = NodeDevice("/dev/sdb", "/dev/disk", "r")


def asking_for(device):
    return {"annotations": {CONTAINER_OPTIONS: encoded(ContainerOptions(devices=(device,)))}}


@pytest.mark.parametrize(("device", "volumes"), [(DISK, [DISK.volume]), (NodeDevice(TUN_DEVICE, "/dev/tun"), [])])
async def test_a_permitted_device_reaches_the_runtime(node, pod, device, volumes):
    await node.start(pod(metadata=asking_for(device), volumes=volumes))
    spec = node.runtime.specs[(await node.running()).id]
    assert spec.devices == (Device(device.source, device.target, permissions=device.permissions),)


@pytest.mark.parametrize(
    "volumes",
    [
        [],
        [{"name": DISK.volume["name"], "emptyDir": {}}],
        [{"name": DISK.volume["name"], "hostPath": {"path": "/dev/null"}}],
        [{"name": "other", "hostPath": {"path": DISK.source}}],
        [NodeDevice(DISK.source, DISK.target, "m").volume],
    ],
    ids=["no volume", "another type", "another path", "another purpose", "another access"],
)
async def test_an_annotation_alone_gives_no_device(node, pod, volumes):
    worker = await node.start(pod(metadata=asking_for(DISK), volumes=volumes))
    waiting = worker.status()["containerStatuses"][0]["state"]["waiting"]
    assert waiting["reason"] == "CreateContainerConfigError"
    assert "names the device /dev/sdb" in waiting["message"]
    assert not node.runtime.specs
