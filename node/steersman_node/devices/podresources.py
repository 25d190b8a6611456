"""The pod resources API. Exporters such as NVIDIA's dcgm-exporter use it to label a device's metrics with its pod."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import grpc

from steersman_node.devices import podresources_pb2 as pb
from steersman_node.devices import podresources_pb2_grpc
from steersman_node.devices.allocator import DeviceUser
from steersman_node.devices.plugin import ListedDevice
from steersman_node.devices.registry import DeviceRegistry


class PodResourcesServicer(podresources_pb2_grpc.PodResourcesListerServicer):
    """Lists the unfinished pods and their devices. Like the kubelet, it gives each device its own entry."""

    def __init__(self, registry: DeviceRegistry, users: Callable[[], Iterable[DeviceUser]]) -> None:
        self._registry = registry
        self._users = users

    async def List(self, _request: pb.ListRequest, _context: Any) -> pb.ListResponse:  # noqa: N802 - gRPC's name
        return pb.ListResponse(pods=[self._pod(user) for user in self._users()])

    async def Get(self, request: pb.GetRequest, context: Any) -> pb.GetResponse:  # noqa: N802
        for user in self._users():
            if (user.pod.namespace, user.pod.name) == (request.namespace, request.name):
                return pb.GetResponse(pod=self._pod(user))
        await context.abort(grpc.StatusCode.NOT_FOUND, f"pod {request.name} in namespace {request.namespace} not found")
        raise AssertionError("abort does not return")

    async def GetAllocatableResources(self, _request: pb.AllocatableRequest, _context: Any) -> pb.AllocatableResponse:  # noqa: N802
        return pb.AllocatableResponse(
            devices=[
                _entry(resource, device, devices)
                for resource, devices in self._registry.devices().items()
                for device, listed in devices.items()
                if listed.healthy
            ]
        )

    def _pod(self, user: DeviceUser) -> pb.PodResources:
        pod, listed = user.pod, self._registry.devices()
        sidecars = (container for container in pod.spec.init_containers if container.restart_policy == "Always")
        containers = [
            pb.ContainerResources(
                name=container.name,
                devices=[
                    _entry(resource, device, listed.get(resource, {}))
                    for resource, allocation in user.local.devices.get(container.name, {}).items()
                    for device in allocation.health
                ],
            )
            for container in (*sidecars, *pod.spec.containers)
        ]
        return pb.PodResources(name=pod.name, namespace=pod.namespace, containers=containers)


def _entry(resource: str, device: str, listed: Mapping[str, ListedDevice]) -> pb.Devices:
    nodes = [pb.Devices.NumaNode(id=node) for node in listed[device].numa_nodes] if device in listed else []
    return pb.Devices(
        resource_name=resource, ids=[device], topology=pb.Devices.Topology(nodes=nodes) if nodes else None
    )
