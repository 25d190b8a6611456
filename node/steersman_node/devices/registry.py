"""The device plug-ins of this node, and the devices that they advertise.

A resource can have several plug-ins at once, for example during a rolling update with surge. The newest plug-in that
has sent its devices is used, and the previous one takes over again if the newest stops.

When the last plug-in stops, its resource is no longer allocatable, but keeps its capacity for a grace period. The
names of all resources are kept on disk. After a restart, the agent therefore knows that a container must wait for a
plug-in, and does not start it without its devices.

The agent remembers a removed plug-in's resource. To advertise that name by hand, delete `device-resources.json` in the
agent's data directory, and restart the agent.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from steersman._files import write_atomically
from steersman.clock import Clock
from steersman_common.kubelet.devices import HEALTHY, UNHEALTHY, UNKNOWN
from steersman_common.process.cancellation import cancel_all
from steersman_common.text.names import qualified_name
from steersman_node.devices.plugin import DevicePlugin, ListedDevice
from steersman_node.host.writer import BackgroundWriter
from steersman_node.plugins.sockets import PluginError

log = logging.getLogger(__name__)

API_VERSION: Final = "v1beta1"
CAPACITY_GRACE_S: Final = 300.0  # as in the kubelet: a plug-in's restart should not look like lost hardware


class DeviceCount(NamedTuple):
    """How many devices of a resource a node has."""

    capacity: int
    healthy: int


@dataclass(eq=False, slots=True)
class Connection:
    """A registered plug-in."""

    plugin: DevicePlugin
    socket: Path  # the plug-in's registration socket
    devices: dict[str, ListedDevice] = field(default_factory=dict)  # by ID
    listed: bool = False  # whether the plug-in has sent its device list


@dataclass(slots=True)
class _Resource:
    connections: list[Connection] = field(default_factory=list)  # the newest last
    last_capacity: int = 0
    disconnected_at: float = -math.inf


class DeviceRegistry:
    """The plug-ins and their devices, by resource name.

    Args:
        on_change: called with a resource's name when its devices or their health may have changed.
    """

    def __init__(self, names_file: Path, clock: Clock, on_change: Callable[[str], None]) -> None:
        self._writer = BackgroundWriter()
        self._names_file = names_file
        self._clock = clock
        self._resources = {name: _Resource() for name in self._load_names()}
        self._watches: dict[Connection, asyncio.Task[None]] = {}
        self._on_change = on_change

    # --- queries ---

    def __contains__(self, resource: str) -> bool:
        """Whether a plug-in has ever provided this resource. Other extended resources have no devices to allocate."""
        return resource in self._resources

    def active(self, resource: str) -> Connection | None:
        """The plug-in that serves a resource now."""
        connections = self._resources[resource].connections if resource in self else ()
        return next((connection for connection in reversed(connections) if connection.listed), None)

    def devices(self) -> dict[str, Mapping[str, ListedDevice]]:
        """The devices of all connected plug-ins, by resource name and ID."""
        return {name: connection.devices for name in sorted(self._resources) if (connection := self.active(name))}

    def health(self, resource: str, device: str) -> str:
        """A device's health. A device that its plug-in no longer lists is unhealthy."""
        if (connection := self.active(resource)) is None:
            return UNKNOWN
        return HEALTHY if device in connection.devices and connection.devices[device].healthy else UNHEALTHY

    def counts(self) -> dict[str, DeviceCount]:
        """The capacity and the allocatable amount of each resource, for the Node's status."""
        counts = {}
        for name, resource in self._resources.items():
            if connection := self.active(name):
                healthy = sum(device.healthy for device in connection.devices.values())
                counts[name] = DeviceCount(len(connection.devices), healthy)
            else:
                in_grace = self._clock.monotonic() < resource.disconnected_at + CAPACITY_GRACE_S
                counts[name] = DeviceCount(resource.last_capacity if in_grace else 0, 0)
        return counts

    # --- registration ---

    async def register(self, socket: Path, name: str, endpoint: Path, versions: Sequence[str]) -> None:
        """Connect to the plug-in for the resource `name`, and follow its devices. Raises PluginError."""
        if API_VERSION not in versions:
            offered = ", ".join(versions) or "none"
            raise PluginError(f"the device plug-in API {API_VERSION} is required, but the plug-in offers {offered}")
        if "/" not in name or "kubernetes.io/" in name or name.startswith("requests.") or qualified_name(name):
            raise PluginError(f'the resource name "{name}" is invalid: use a name such as example.com/device')
        plugin = DevicePlugin(name, endpoint)
        try:
            await plugin.connect()
        except BaseException:
            await plugin.close()
            raise
        self.remember(name)
        connection = Connection(plugin, socket)
        self._resources[name].connections.append(connection)
        self._watches[connection] = asyncio.create_task(self._watch(connection), name=f"device plug-in {name}")
        log.info("registered the device plug-in for %s at %s", name, endpoint)

    def unregister(self, socket: Path) -> None:
        for connection, watch in self._watches.items():
            if connection.socket == socket:
                watch.cancel()

    async def close(self) -> None:
        """Disconnect from all plug-ins, without reporting their devices as lost."""
        self._on_change = lambda _resource: None
        await cancel_all(*self._watches.values())

    async def _watch(self, connection: Connection) -> None:
        name = connection.plugin.resource
        resource = self._resources[name]
        try:
            async for devices in connection.plugin.watch():
                connection.devices, connection.listed = devices, True
                self._drop_superseded(connection)
                self._on_change(name)
            log.info("the device plug-in for %s has stopped", name)
        except PluginError as error:
            log.warning("%s", error)
        finally:
            if self.active(name) is connection:
                resource.last_capacity, resource.disconnected_at = len(connection.devices), self._clock.monotonic()
            resource.connections.remove(connection)
            del self._watches[connection]
            await connection.plugin.close()
            self._on_change(name)

    def _drop_superseded(self, connection: Connection) -> None:
        """Close older connections through the same socket. Some plug-ins register repeatedly."""
        connections = self._resources[connection.plugin.resource].connections
        for older in connections[: connections.index(connection)]:
            if older.socket == connection.socket:
                self._watches[older].cancel()

    # --- the names on disk ---

    def remember(self, resource: str) -> None:
        """Record that a resource comes from a plug-in."""
        if resource in self._resources:
            return
        self._resources[resource] = _Resource()
        self._writer.submit(self._names_file, partial(self._save_names, sorted(self._resources)))

    def _save_names(self, names: list[str]) -> None:
        try:
            write_atomically(self._names_file, msgspec.json.encode(names), 0o600)
        except OSError as error:
            log.warning("cannot save the names of the device plug-ins' resources: %s", error)

    def _load_names(self) -> list[str]:
        try:
            return msgspec.json.decode(self._names_file.read_bytes(), type=list[str])
        except FileNotFoundError:
            return []
        except (OSError, msgspec.MsgspecError) as error:
            log.warning("ignoring the unreadable file %s: %s", self._names_file, error)
            return []
