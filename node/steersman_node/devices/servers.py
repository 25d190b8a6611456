"""The two sockets that the agent serves below the kubelet's directory: plug-in registration, and pod resources.

A plug-in registers again when it detects an agent restart. Some plug-ins watch for the deletion of their own socket,
others for the creation of kubelet.sock. So a starting agent causes both events, as the kubelet does.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import grpc
import grpc.aio

from steersman_node.devices import deviceplugin_pb2 as pb
from steersman_node.devices import deviceplugin_pb2_grpc, podresources_pb2_grpc
from steersman_node.devices.allocator import DeviceAllocator
from steersman_node.devices.podresources import PodResourcesServicer
from steersman_node.devices.registry import DeviceRegistry
from steersman_node.host.isolation import in_thread
from steersman_node.plugins.sockets import PluginError

log = logging.getLogger(__name__)

REGISTRATION_SOCKET: Final = "device-plugins/kubelet.sock"
POD_RESOURCES_SOCKET: Final = "pod-resources/kubelet.sock"
RETRY_S: Final = 60.0  # the retry delay if the sockets cannot be opened
MAX_SOCKET_PATH: Final = 107  # bytes, in Linux


class RegistrationServicer(deviceplugin_pb2_grpc.RegistrationServicer):
    """Accepts plug-ins whose sockets are in `directory`."""

    def __init__(self, registry: DeviceRegistry, directory: Path) -> None:
        self._registry = registry
        self._directory = directory

    async def Register(self, request: pb.RegisterRequest, context: Any) -> pb.Empty:  # noqa: N802 - gRPC's name
        try:
            endpoint = self._endpoint(request.endpoint)
            await self._registry.register(endpoint, request.resource_name, endpoint, [request.version])
        except PluginError as error:
            log.warning("cannot register the device plug-in for %s: %s", request.resource_name, error)
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        return pb.Empty()

    def _endpoint(self, name: str) -> Path:
        relative = Path(name.lstrip("/"))
        if not relative.parts or ".." in relative.parts:
            raise PluginError(f'the endpoint "{name}" must be the name of a socket in {self._directory}')
        return self._directory / relative


async def serve(kubelet_dir: Path, registry: DeviceRegistry, allocator: DeviceAllocator) -> None:
    """Serve both sockets until cancelled."""
    registration, pod_resources = kubelet_dir / REGISTRATION_SOCKET, kubelet_dir / POD_RESOURCES_SOCKET
    while True:
        try:
            await in_thread(_prepare_directory, registration)
            await in_thread(_prepare_directory, pod_resources)
            break
        except OSError as error:
            log.warning("device plug-ins cannot register on this node, will retry: %s", error)
            await asyncio.sleep(RETRY_S)
    # Separate servers, so that a monitoring agent that mounts the second socket cannot register devices.
    registration_server, pod_resources_server = grpc.aio.server(), grpc.aio.server()
    deviceplugin_pb2_grpc.add_RegistrationServicer_to_server(
        RegistrationServicer(registry, registration.parent), registration_server
    )
    podresources_pb2_grpc.add_PodResourcesListerServicer_to_server(
        PodResourcesServicer(registry, allocator.users), pod_resources_server
    )
    async with _listening(registration_server, registration), _listening(pod_resources_server, pod_resources):
        await asyncio.Future()


@asynccontextmanager
async def _listening(server: grpc.aio.Server, path: Path) -> AsyncIterator[None]:
    await in_thread(server.add_insecure_port, f"unix:{path}")
    try:
        await server.start()
        yield
    finally:
        await server.stop(None)


def _prepare_directory(path: Path) -> None:
    """Create the directory for the socket `path`, and delete the sockets in it. Raises OSError."""
    if len(bytes(path)) > MAX_SOCKET_PATH:
        raise OSError(f"the path {path} is too long for a socket: use a shorter --kubelet-dir")
    with socket.socket(socket.AF_UNIX) as probe:
        if probe.connect_ex(str(path)) == 0:
            raise OSError(f"another kubelet or agent is serving {path}: stop it, or use another --kubelet-dir")
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o750)
    for entry in path.parent.iterdir():
        if entry.is_socket():
            entry.unlink(missing_ok=True)
