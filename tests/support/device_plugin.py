"""A device plug-in for tests. It runs on the test's event loop, and records its calls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio

from steersman_node.devices import deviceplugin_pb2 as pb
from steersman_node.devices import deviceplugin_pb2_grpc
from steersman_node.plugins import registration_pb2, registration_pb2_grpc
from steersman_node.plugins.sockets import open_channel
from tests.support.patience import PATIENCE_S

RESOURCE = "example.com/widget"

# ruff: noqa: N802 - gRPC's method names


class Plugin(deviceplugin_pb2_grpc.DevicePluginServicer, registration_pb2_grpc.RegistrationServicer):
    """Offers devices, and prefers those with the highest IDs. A container gets its devices' IDs in $WIDGETS."""

    def __init__(self, *ids: str, pre_start: bool = False) -> None:
        self.calls: list[tuple[str, list[str]]] = []
        self.settings = pb.ContainerSettings()  # added to every allocation
        self.failure = ""  # makes Allocate fail
        self.may_allocate = asyncio.Event()
        self.may_allocate.set()
        self._health = dict.fromkeys(ids, "Healthy")
        self._pre_start = pre_start
        self._lists: asyncio.Queue[pb.DeviceList | None] = asyncio.Queue()
        self._server = grpc.aio.server()

    async def serve(self, socket: Path) -> None:
        deviceplugin_pb2_grpc.add_DevicePluginServicer_to_server(self, self._server)
        registration_pb2_grpc.add_RegistrationServicer_to_server(self, self._server)
        socket.parent.mkdir(parents=True, exist_ok=True)
        self._server.add_insecure_port(f"unix:{socket}")
        await self._server.start()

    async def stop(self) -> None:
        await self._server.stop(None)

    def report(self, **health: str) -> None:
        """Replace the list of devices."""
        self._health = health
        self._lists.put_nowait(self._list())

    def end_watch(self) -> None:
        self._lists.put_nowait(None)

    def _list(self) -> pb.DeviceList:
        topology = pb.Topology(nodes=[pb.Topology.NumaNode(id=1)])
        devices = [pb.Device(id=device, health=health, topology=topology) for device, health in self._health.items()]
        return pb.DeviceList(devices=devices)

    async def GetInfo(self, request: Any, context: Any) -> registration_pb2.PluginInfo:
        return registration_pb2.PluginInfo(type="DevicePlugin", name=RESOURCE, supported_versions=["v1beta1"])

    async def NotifyRegistrationStatus(self, request: Any, context: Any) -> Any:
        return registration_pb2.RegistrationStatusResponse()

    async def GetDevicePluginOptions(self, request: Any, context: Any) -> pb.Options:
        return pb.Options(pre_start_required=self._pre_start, get_preferred_allocation_available=True)

    async def ListAndWatch(self, request: Any, context: Any) -> AsyncIterator[pb.DeviceList]:
        yield self._list()
        while (devices := await self._lists.get()) is not None:
            yield devices

    async def GetPreferredAllocation(self, request: pb.PreferenceRequest, context: Any) -> pb.PreferenceResponse:
        (choice,) = request.containers
        others = sorted(set(choice.available) - set(choice.must_include), reverse=True)
        return pb.PreferenceResponse(containers=[pb.DeviceIds(ids=[*choice.must_include, *others][: choice.count])])

    async def Allocate(self, request: pb.AllocateRequest, context: Any) -> pb.AllocateResponse:
        ids = sorted(request.containers[0].ids)
        self.calls.append(("Allocate", ids))
        await self.may_allocate.wait()
        if self.failure:
            await context.abort(grpc.StatusCode.INTERNAL, self.failure)
        settings = pb.ContainerSettings(env={"WIDGETS": ",".join(ids)})
        settings.MergeFrom(self.settings)
        return pb.AllocateResponse(containers=[settings])

    async def PreStartContainer(self, request: pb.DeviceIds, context: Any) -> pb.Empty:
        self.calls.append(("PreStartContainer", sorted(request.ids)))
        return pb.Empty()


async def register(kubelet_dir: Path, endpoint: str, resource: str = RESOURCE, version: str = "v1beta1") -> None:
    """Register through kubelet.sock. Raises AioRpcError."""
    request = pb.RegisterRequest(version=version, endpoint=endpoint, resource_name=resource)
    async with open_channel(kubelet_dir / "device-plugins/kubelet.sock") as channel:
        await deviceplugin_pb2_grpc.RegistrationStub(channel).Register(request, timeout=PATIENCE_S, wait_for_ready=True)
