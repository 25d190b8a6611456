"""Gives containers their devices, just before they start.

There is no table of free devices. A device is in use exactly when the checkpoint of an unfinished pod names it, so a
crash can neither leak a device nor give it out twice.

The kubelet allocates devices when it admits a pod, and fails the pod for good if a plug-in is not ready. That happens
after most reboots. Here the container waits instead, and starts as soon as its devices are available.

A container that restarts keeps its devices, even unhealthy ones, and waits for the plug-in only if that requires
`PreStartContainer`. It gets another device if the plug-in no longer lists its own.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Protocol

from steersman.types.core import Container, Pod
from steersman_common.kubelet.devices import UNHEALTHY, Allocation, PodDevices
from steersman_common.kubelet.events import EventRecorder
from steersman_common.pods.devices import DEVICE_UNAVAILABLE, TOO_FEW_DEVICES
from steersman_node.devices import selection
from steersman_node.devices.injection import runtime_warning
from steersman_node.devices.registry import Connection, DeviceRegistry
from steersman_node.plugins.sockets import PluginError
from steersman_node.runtime.interface import RuntimeFailure


class _LocalState(Protocol):
    devices: PodDevices


class DeviceUser(Protocol):
    """The part of a pod's worker that the allocator needs."""

    pod: Pod

    @property
    def local(self) -> _LocalState: ...

    def changed(self, *, urgent: bool = False) -> None:
        """Save the pod's checkpoint, and report its status."""
        ...


class WaitingUser(DeviceUser, Protocol):
    """A worker that can be woken when devices change."""

    def surroundings_changed(self) -> None:
        """Retry failed steps now."""
        ...


class DeviceAllocator:
    """Allocates the registry's devices, and keeps their health current in the pods' statuses.

    Args:
        users: returns the node's unfinished pods.
    """

    def __init__(
        self, registry: DeviceRegistry, events: EventRecorder, boot_id: str, users: Callable[[], Iterable[WaitingUser]]
    ) -> None:
        self._registry = registry
        self._events = events
        self._boot_id = boot_id
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by resource name
        self.users = users

    async def prepare(self, user: DeviceUser, starting: Container) -> None:
        """Make the devices of a container ready for its start.

        The first call allocates for all the pod's containers, in their order, because some plug-ins rely on that order.

        Raises:
            RuntimeFailure: DeviceUnavailable. The caller should try again later.
        """
        try:
            for container in (*user.pod.spec.init_containers, *user.pod.spec.containers):
                for resource, count in selection.requested(container).items():
                    await self._ensure(user, container.name, resource, count, starts=container.name == starting.name)
            for resource, allocation in user.local.devices.get(starting.name, {}).items():
                if allocation.pre_start:
                    await self._connection(resource).plugin.pre_start(list(allocation.health))
        except PluginError as error:
            raise RuntimeFailure(DEVICE_UNAVAILABLE, str(error)) from None

    def restore(self) -> None:
        """Mark the adopted pods' device resources as provided by plug-ins, in case the registry's file was lost."""
        for user in self.users():
            for devices in user.local.devices.values():
                for resource in devices:
                    self._registry.remember(resource)

    def devices_changed(self, resource: str) -> None:
        """Update the health of allocated devices, and wake the pods that may be waiting for this resource."""
        for user in self.users():
            containers = (*user.pod.spec.init_containers, *user.pod.spec.containers)
            if any(resource in container.resources.limits for container in containers):
                self._update_health(user, resource)
                user.surroundings_changed()

    async def _ensure(self, user: DeviceUser, container: str, resource: str, count: int, *, starts: bool) -> None:
        """Allocate a container's devices if it has none, or if it `starts` now and its allocation is outdated."""

        def is_needed() -> bool:
            allocation = user.local.devices.get(container, {}).get(resource)
            return allocation is None or (starts and self._is_outdated(resource, allocation))

        if resource in self._registry and is_needed():
            async with self._locks[resource]:
                if is_needed():  # another container of the pod may have had the lock
                    await self._allocate(user, container, resource, count)

    def _is_outdated(self, resource: str, allocation: Allocation) -> bool:
        """Whether the plug-in's preparations were lost in a reboot, or it no longer has one of the devices."""
        connection = self._registry.active(resource)
        removed = connection is not None and not allocation.health.keys() <= connection.devices.keys()
        return removed or allocation.boot_id != self._boot_id

    async def _allocate(self, user: DeviceUser, container: str, resource: str, count: int) -> None:
        connection = self._connection(resource)
        healthy = [device for device, listed in connection.devices.items() if listed.healthy]
        in_use = {device for other in self.users() for device in selection.allocated(other.local.devices, resource)}
        options = selection.candidates(user.pod, user.local.devices, container, resource, healthy, in_use)
        available = [*options.reusable, *options.free]
        if len(available) < count:
            raise PluginError(
                f"{TOO_FEW_DEVICES} for {resource}. Requested: {count}, "
                f"Available: {len(available)} ({len(connection.devices) - len(healthy)} unhealthy, "
                f"{len(healthy) - len(available)} in use)"
            )
        preferred = []
        if len(options.reusable) < count:
            preferred = await connection.plugin.preferred(available, options.reusable, count)
        ids = selection.choose(options, preferred, count)
        settings = await connection.plugin.allocate(ids)
        health = {device: self._registry.health(resource, device) for device in ids}
        allocation = Allocation(health, settings, self._boot_id, connection.plugin.needs_pre_start)
        user.local.devices.setdefault(container, {})[resource] = allocation
        user.changed()
        if warning := runtime_warning(settings, user.pod):
            self._events.pod(user.pod, "DeviceRuntimeMissing", warning, warning=True, container=container)

    def _connection(self, resource: str) -> Connection:
        if (connection := self._registry.active(resource)) is None:
            raise PluginError(f"the device plug-in for {resource} is not running on this node")
        return connection

    def _update_health(self, user: DeviceUser, resource: str) -> None:
        for container, devices in user.local.devices.items():
            if (allocation := devices.get(resource)) is None:
                continue
            health = {device: self._registry.health(resource, device) for device in allocation.health}
            failed = [device for device in health if health[device] == UNHEALTHY != allocation.health[device]]
            if failed:
                message = f"The device plug-in for {resource} reports unhealthy devices: {', '.join(failed)}"
                self._events.pod(user.pod, "DeviceUnhealthy", message, warning=True, container=container)
            if health != allocation.health:
                allocation.health = health
                user.changed()
