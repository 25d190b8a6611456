"""The agent's connection to one device plug-in, which serves one resource."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import grpc.aio

from steersman_common.kubelet.devices import HEALTHY, Settings
from steersman_common.process.cancellation import is_cancelled
from steersman_node.devices import deviceplugin_pb2 as pb
from steersman_node.devices import deviceplugin_pb2_grpc
from steersman_node.plugins.sockets import PluginError, open_channel, rpc_error_text
from steersman_node.runtime.interface import Device, Mount

CONNECT_TIMEOUT_S: Final = 10.0  # some plug-ins register before they listen
CALL_TIMEOUT_S: Final = 60.0  # a plug-in may have to reset or program a device; other pods wait for the resource


class ListedDevice(NamedTuple):
    """A device as its plug-in advertises it."""

    healthy: bool
    numa_nodes: tuple[int, ...] = ()


class DevicePlugin:
    """A plug-in's methods. They raise PluginError."""

    def __init__(self, resource: str, endpoint: Path) -> None:
        self.resource = resource
        self.needs_pre_start = False
        self._has_preferences = False
        self._channel = open_channel(endpoint)
        self._stub = deviceplugin_pb2_grpc.DevicePluginStub(self._channel)

    async def connect(self) -> None:
        """Wait until the plug-in responds, and learn which optional methods it has."""
        options = await self._call("GetDevicePluginOptions", pb.Empty(), CONNECT_TIMEOUT_S, wait_for_ready=True)
        self.needs_pre_start = options.pre_start_required
        self._has_preferences = options.get_preferred_allocation_available

    async def close(self) -> None:
        await self._channel.close()

    async def watch(self) -> AsyncIterator[dict[str, ListedDevice]]:
        """Yield all devices by ID, whenever the plug-in sends them, until the plug-in stops."""
        try:
            async for response in self._stub.ListAndWatch(pb.Empty()):
                yield {
                    device.id: ListedDevice(device.health == HEALTHY, tuple(node.id for node in device.topology.nodes))
                    for device in response.devices
                }
        except grpc.aio.AioRpcError as error:
            raise self._failure("ListAndWatch", error) from None

    async def preferred(self, available: Sequence[str], must_include: Sequence[str], count: int) -> list[str]:
        """The devices that work best together, or none if the plug-in has no preferences."""
        if not self._has_preferences:
            return []
        choice = pb.PreferenceRequest.Choice(available=available, must_include=must_include, count=count)
        response = await self._call("GetPreferredAllocation", pb.PreferenceRequest(containers=[choice]))
        return list(response.containers[0].ids) if response.containers else []

    async def allocate(self, ids: Sequence[str]) -> Settings:
        """Prepare devices for one container."""
        response = await self._call("Allocate", pb.AllocateRequest(containers=[pb.DeviceIds(ids=ids)]))
        if not response.containers:
            raise PluginError(f"the device plug-in for {self.resource} returned an empty response to Allocate")
        settings = response.containers[0]
        return Settings(
            env=dict(settings.env),
            mounts=tuple(Mount(mount.host_path, mount.container_path, mount.read_only) for mount in settings.mounts),
            devices=tuple(
                Device(file.host_path, file.container_path or file.host_path, permissions=file.permissions)
                for file in settings.devices
            ),
            annotations=dict(settings.annotations),
            cdi_devices=tuple(device.name for device in settings.cdi_devices),
        )

    async def pre_start(self, ids: Sequence[str]) -> None:
        await self._call("PreStartContainer", pb.DeviceIds(ids=ids))

    async def _call(self, method: str, request: Any, timeout_s: float = CALL_TIMEOUT_S, **options: bool) -> Any:
        try:
            return await getattr(self._stub, method)(request, timeout=timeout_s, **options)
        except grpc.aio.AioRpcError as error:
            raise self._failure(method, error) from None
        except (grpc.aio.UsageError, asyncio.CancelledError):  # `close` has refused or cancelled the call
            if is_cancelled():
                raise
            raise PluginError(f"the device plug-in for {self.resource} is not running") from None

    def _failure(self, method: str, error: grpc.aio.AioRpcError) -> PluginError:
        cause = rpc_error_text(error.code(), error.details())
        return PluginError(f"the device plug-in for {self.resource} failed in {method}: {cause}")
