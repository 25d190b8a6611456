"""gRPC's standard services: health checks for load balancers, and reflection for tools such as grpcurl."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from grpc_health.v1 import health, health_pb2
from grpc_reflection.v1alpha import reflection, reflection_pb2

from steersman.errors import ApiError
from steersman_control.ca.identity import Caller
from steersman_control.transport.rpc import Service

HEALTH: Final = health_pb2.DESCRIPTOR.services_by_name["Health"]
REFLECTION: Final = reflection_pb2.DESCRIPTOR.services_by_name["ServerReflection"]


class StandardServices:
    """Health checks and reflection for the services of one server. Members' private services are not listed."""

    def __init__(self, services: Sequence[Service]) -> None:
        names = (service.descriptor.full_name for service in services)
        self._names = [name for name in names if name.startswith("steersman.")]
        self._health = health.aio.HealthServicer()
        self._reflection = reflection.aio.ReflectionServicer((*self._names, HEALTH.full_name, REFLECTION.full_name))
        self.services = Service(HEALTH, self, only=("Check", "Watch")), Service(REFLECTION, self)

    async def set_serving(self, serves: bool) -> None:
        """Set the status that health checks report."""
        state = health_pb2.HealthCheckResponse.SERVING if serves else health_pb2.HealthCheckResponse.NOT_SERVING
        for name in ("", *self._names):
            await self._health.set(name, state)

    async def Check(self, request: Any, context: Any, _caller: Caller) -> Any:  # noqa: N802
        if request.service and request.service not in self._names:
            raise ApiError("NotFound", f'this port does not serve "{request.service}"')
        return await self._health.Check(request, context)

    async def Watch(self, request: Any, context: Any, _caller: Caller) -> None:  # noqa: N802
        await self._health.Watch(request, context)

    def ServerReflectionInfo(self, requests: Any, context: Any, _caller: Caller) -> Any:  # noqa: N802
        return self._reflection.ServerReflectionInfo(requests, context)
