"""Decides which devices a container may get. No I/O.

The scheduler counts a pod as the larger of its biggest init container and the sum of its other containers. A container
must therefore take over the devices of earlier init containers before it takes free ones. Sidecars keep running, so
their devices are not passed on.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from steersman import quantity
from steersman.types.core import Container, Pod
from steersman_common.kubelet.devices import PodDevices


class Candidates(NamedTuple):
    """Healthy devices that a container can have."""

    reusable: list[str]  # its pod already has these, so they are taken first
    free: list[str]


def requested(container: Container) -> dict[str, int]:
    """Return the extended resources that a container asks for. The API ensures that their requests equal their limits."""
    limits = container.resources.limits
    amounts = {name: quantity.amount(name, amount) for name, amount in limits.items() if "/" in name}
    return {name: amount for name, amount in sorted(amounts.items()) if amount > 0}


def asks_for_devices(pod: Pod) -> bool:
    return any(requested(container) for container in (*pod.spec.init_containers, *pod.spec.containers))


def allocated(devices: PodDevices, resource: str, containers: Iterable[str] | None = None) -> list[str]:
    """Return the devices of a resource that a pod's containers have: all its containers, or the named ones."""
    allocations = (devices.get(name, {}).get(resource) for name in (devices if containers is None else containers))
    return [device for allocation in allocations if allocation is not None for device in allocation.health]


def candidates(
    pod: Pod, devices: PodDevices, container: str, resource: str, healthy: Sequence[str], in_use: Collection[str]
) -> Candidates:
    """Return the devices to choose from. `in_use` are those of all the node's pods, including this pod."""
    concurrent = _concurrent_with(pod, container)
    usable = set(healthy) - set(allocated(devices, resource, concurrent))
    pod_devices = dict.fromkeys(allocated(devices, resource, [container, *devices]))
    return Candidates(
        reusable=[device for device in pod_devices if device in usable],
        free=[device for device in healthy if device not in in_use],
    )


def _concurrent_with(pod: Pod, container: str) -> list[str]:
    """Return the other containers that can run at the same time. An init container ends before the next container
    starts.
    """
    names = [spec.name for spec in (*pod.spec.init_containers, *pod.spec.containers)]
    ends_first = {init.name for init in pod.spec.init_containers if init.restart_policy != "Always"}
    position = names.index(container)
    earlier = [name for name in names[:position] if name not in ends_first]
    return earlier if container in ends_first else [*earlier, *names[position + 1 :]]


def choose(options: Candidates, preferred: Sequence[str], count: int) -> list[str]:
    """Pick `count` devices. A preference for a device that is not free is ignored."""
    free = set(options.free)
    ordered = [*options.reusable, *(device for device in preferred if device in free), *options.free]
    return list(dict.fromkeys(ordered))[:count]
