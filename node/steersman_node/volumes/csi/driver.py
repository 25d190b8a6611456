"""Clients for this node's CSI drivers. Every call has a timeout and blocks, so run it in a thread."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

import grpc

from steersman_common.kubelet.claims import unregistered_driver
from steersman_common.kubelet.sources import ConfigError
from steersman_node.plugins.sockets import CHANNEL_OPTIONS, rpc_error_text
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi import csi_pb2_grpc

OPERATION_TIMEOUT_S: Final = 120.0  # as in the kubelet: a driver may have to format a disk
QUERY_TIMEOUT_S: Final = 10.0
Capability = csi.NodeServiceCapability.RPC

# After these errors the operation may still be in progress (see the CSI specification), so it needs cleanup.
_UNDECIDED: Final = frozenset(
    (
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.ABORTED,
    )
)


class DriverError(ConfigError):
    """A CSI call failed or timed out. The message has the format of Go's gRPC client."""

    def __init__(self, code: grpc.StatusCode, details: str) -> None:
        super().__init__(rpc_error_text(code, details))
        self.code = code

    @property
    def is_final(self) -> bool:
        """Whether the driver did nothing, and is no longer working on the call."""
        return self.code not in _UNDECIDED


@dataclass(frozen=True, slots=True)
class Driver:
    """A registered CSI driver.

    Attributes:
        endpoint: its socket.
        node_id: the driver's ID for this node, to which volumes are attached.
        topology: the node's topology segments, as the driver reports them.
        max_volumes: how many volumes it can attach here; 0 means no reported limit.
        timeout_s: the default timeout of a call.
    """

    name: str
    endpoint: Path
    node_id: str = ""
    topology: Mapping[str, str] = field(default_factory=dict)
    max_volumes: int = 0
    capabilities: frozenset[int] = frozenset()
    timeout_s: float = OPERATION_TIMEOUT_S

    def can(self, capability: int) -> bool:
        return capability in self.capabilities

    def call(self, method: str, request: Any, timeout: float = 0.0) -> Any:
        """Call a method of the driver's Node service. Raises DriverError."""
        return call(self.endpoint, csi_pb2_grpc.NodeStub, method, request, timeout or self.timeout_s)


def call(endpoint: Path, stub: Any, method: str, request: Any, timeout: float) -> Any:
    """Call a gRPC method over a Unix socket. Raises DriverError."""
    with grpc.insecure_channel(f"unix:{endpoint}", options=CHANNEL_OPTIONS) as channel:
        try:
            return getattr(stub(channel), method)(request, timeout=timeout)
        except grpc.RpcError as error:
            raise DriverError(error.code(), error.details() or "") from None


def query_driver(name: str, endpoint: Path) -> Driver:
    """Ask a driver for its identity and capabilities, in the specified order. Raises DriverError, ConfigError."""
    identity, node = csi_pb2_grpc.IdentityStub, csi_pb2_grpc.NodeStub
    info = call(endpoint, identity, "GetPluginInfo", csi.GetPluginInfoRequest(), QUERY_TIMEOUT_S)
    if info.name != name:
        raise ConfigError(f'the CSI driver at {endpoint} reports the name "{info.name}", but registered as "{name}"')
    call(endpoint, identity, "GetPluginCapabilities", csi.GetPluginCapabilitiesRequest(), QUERY_TIMEOUT_S)
    probe = call(endpoint, identity, "Probe", csi.ProbeRequest(), QUERY_TIMEOUT_S)
    if probe.HasField("ready") and not probe.ready.value:
        raise ConfigError(f'CSI driver "{name}" is not ready yet')
    response = call(endpoint, node, "NodeGetCapabilities", csi.NodeGetCapabilitiesRequest(), QUERY_TIMEOUT_S)
    node_info = call(endpoint, node, "NodeGetInfo", csi.NodeGetInfoRequest(), OPERATION_TIMEOUT_S)
    if not node_info.node_id:
        raise ConfigError(f'CSI driver "{name}" returned an empty node_id from NodeGetInfo')
    return Driver(
        name,
        endpoint,
        node_info.node_id,
        dict(node_info.accessible_topology.segments),
        max(0, node_info.max_volumes_per_node),
        frozenset(capability.rpc.type for capability in response.capabilities),
    )


def with_current_limit(driver: Driver) -> Driver:
    """Return the driver with a refreshed attach limit. Raises DriverError."""
    node_info = driver.call("NodeGetInfo", csi.NodeGetInfoRequest(), QUERY_TIMEOUT_S)
    return replace(driver, max_volumes=max(0, node_info.max_volumes_per_node))


class Drivers:
    """The registered drivers, by their registration sockets."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_socket: dict[str, Driver] = {}  # the newest last

    def add(self, socket: str, driver: Driver) -> None:
        with self._lock:
            self._by_socket.pop(socket, None)
            self._by_socket[socket] = driver

    def remove(self, socket: str) -> bool:
        """Unregister a driver. Returns whether there was one."""
        with self._lock:
            return self._by_socket.pop(socket, None) is not None

    def update(self, driver: Driver) -> bool:
        """Update a driver that is still registered; return whether anything changed."""
        with self._lock:
            for socket, registered in self._by_socket.items():
                if registered.endpoint == driver.endpoint and registered != driver:
                    self._by_socket[socket] = driver
                    return True
        return False

    def all(self) -> list[Driver]:
        """Return the newest registration of each driver, sorted by name. There may be two during an upgrade."""
        with self._lock:
            newest = {driver.name: driver for driver in self._by_socket.values()}
        return [newest[name] for name in sorted(newest)]

    def get(self, name: str) -> Driver:
        """Return the driver with this name. Raises ConfigError: it is not registered."""
        with suppress(StopIteration):
            return next(driver for driver in self.all() if driver.name == name)
        raise unregistered_driver(name)
