"""The gRPC service for simulations, with one stream per simulation."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import grpc.aio

from steersman.errors import ApiError
from steersman.v1 import simulation_pb2
from steersman_control.api.audit.calls import note_simulated
from steersman_control.api.reports import Reports
from steersman_control.api.simulations import Simulations
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry
from steersman_control.transport.rpc import Service


class SimulationServicer:
    """Serves simulations and bug reports on any member."""

    def __init__(self, simulations: Simulations, reports: Reports, registry: Registry) -> None:
        self._simulations = simulations
        self._reports = reports
        self._registry = registry
        self.service = Service(simulation_pb2.DESCRIPTOR.services_by_name["Simulation"], self)

    async def Simulate(self, _requests: Any, context: Any, caller: Caller) -> None:  # noqa: N802
        request: Any = None  # the request that the next response answers

        async def receive() -> simulation_pb2.SimulationRequest | None:
            nonlocal request
            request = await context.read()
            return None if request is grpc.aio.EOF else request

        async def send(response: simulation_pb2.SimulationResponse) -> None:
            if request.HasField("call"):
                error = ApiError.from_proto(response.error) if response.HasField("error") else None
                note_simulated(request.call.method, request.call.request, caller, self._registry, error)
            await context.write(response)

        await self._simulations.serve(caller, receive, send)

    async def Report(  # noqa: N802
        self, request: simulation_pb2.ReportRequest, _context: Any, _caller: Caller
    ) -> AsyncIterator[simulation_pb2.ReportPart]:
        async with aclosing(self._reports.parts(request.since, include_values=request.include_values)) as parts:
            async for data in parts:
                yield simulation_pb2.ReportPart(data=data)
