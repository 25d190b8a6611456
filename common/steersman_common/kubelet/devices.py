"""The devices that a container has. They are stored in its pod's checkpoint, so they last as long as the pod does."""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from steersman_common.kubelet.mounts import Device, Mount

HEALTHY: Final = "Healthy"
UNHEALTHY: Final = "Unhealthy"
UNKNOWN: Final = "Unknown"  # while the plug-in is not connected


class Settings(Struct, frozen=True, omit_defaults=True):
    """A plug-in's response to Allocate: what a container needs in order to use its devices."""

    env: dict[str, str] = {}
    mounts: tuple[Mount, ...] = ()
    devices: tuple[Device, ...] = ()
    annotations: dict[str, str] = {}
    cdi_devices: tuple[str, ...] = ()


class Allocation(Struct):
    """One container's devices of one resource."""

    health: dict[str, str]  # by device ID
    settings: Settings
    boot_id: str  # the settings are valid until the host reboots
    pre_start: bool  # whether the plug-in must be called before every start of the container


ContainerDevices = dict[str, Allocation]  # by resource name
PodDevices = dict[str, ContainerDevices]  # by container name


def resources_status(devices: ContainerDevices) -> list[dict[str, Any]]:
    """The `allocatedResourcesStatus` of a container."""
    return [
        {
            "name": resource,
            "resources": [{"resourceID": device, "health": health} for device, health in allocation.health.items()],
        }
        for resource, allocation in sorted(devices.items())
    ]
