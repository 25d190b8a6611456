"""The gRPC service for simulations, with one stream per simulation."""

from __future__ import annotations

from typing import Any

import grpc.aio

from control.api.audit import Attributes
from control.api.audit.calls import CallLog
from control.api.reports import Reports
from control.api.simulations import Simulations
from control.ca.identity import Caller
from control.transport import rpc
from control.transport.rpc import CallerResolver
from steersman.errors import ApiError
from steersman.v1 import simulation_pb2, simulation_pb2_grpc


class SimulationServicer(simulation_pb2_grpc.SimulationServicer):
    """Serves simulations and bug reports on any member. `calls` is None if auditing is off."""

    def __init__(
        self, simulations: Simulations, reports: Reports, callers: CallerResolver, calls: CallLog | None
    ) -> None:
        self._simulations = simulations
        self._reports = reports
        self._callers = callers
        self._calls = calls

    async def Simulate(self, _requests: Any, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        request: Any = None  # the request that the next response answers

        async def receive() -> simulation_pb2.SimulationRequest | None:
            nonlocal request
            request = await context.read()
            return None if request is grpc.aio.EOF else request

        async def send(response: simulation_pb2.SimulationResponse) -> None:
            if self._calls is not None and request.HasField("call"):
                error = ApiError.from_proto(response.error) if response.HasField("error") else None
                self._calls.simulated(context, request.call.method, request.call.request, caller, error)
            await context.write(response)

        async with rpc.stream("Simulate", context):
            caller = await self._caller(context, "Simulate", "create", "simulations")
            await self._simulations.serve(caller, receive, send)

    async def Report(self, request: simulation_pb2.ReportRequest, context: Any) -> None:  # type: ignore[override]  # noqa: N802
        async with rpc.stream("Report", context):
            caller = await self._caller(context, "Report", "get", "reports")
            async for data in self._reports.parts(request.since, caller):
                await context.write(simulation_pb2.ReportPart(data=data))

    async def _caller(self, context: Any, method: str, verb: str, resource: str) -> Caller:
        """Authenticate the caller, and write the call to the audit log. Raises ApiError."""
        caller = await self._callers.admitted(context)
        if self._calls is not None:
            path = f"/steersman.v1.Simulation/{method}"
            self._calls.opened(Attributes(caller, verb, path, "cluster", "v1", resource), None)
        return caller
