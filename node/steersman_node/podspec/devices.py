"""The node's devices that a container gets from its container options."""

from __future__ import annotations

from steersman.types import Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, ContainerOptions
from steersman_common.pods.nodedevices import TUN_DEVICE
from steersman_node.runtime.interface import Device


def option_devices(pod: Pod, options: ContainerOptions) -> list[Device]:
    """Raises ConfigError for a device that the pod's spec does not permit."""
    devices = [Device(TUN_DEVICE, TUN_DEVICE)] if options.tun else []
    for device in options.devices:
        if not device.is_permitted(pod):
            raise ConfigError(
                f"the annotation {CONTAINER_OPTIONS} names the device {device.source}, but the pod has no hostPath "
                f"volume {device.volume['name']} with that path: create the pod with this volume"
            )
        devices.append(Device(device.source, device.target, permissions=device.permissions))
    return devices
