"""Simulates changes on a copy of the cluster, with the real admission checks, controllers and scheduler.

    async with simulate(client) as copy:
        await copy.client.apply(manifest)
        forecast = await copy.foretell()
    for pod in forecast.pending:
        print(pod.name, pod.reason)

The copy has a simulated clock, which advances whenever you wait or watch. Its client can read and write objects, and
never affects the real cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final, NoReturn

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, Duplex
from steersman.v1 import objects_pb2 as objects
from steersman.v1 import simulation_pb2 as pb

METHODS: Final = objects.DESCRIPTOR.services_by_name["Objects"].methods_by_name


class Simulation:
    """A simulated copy of a cluster. Its `client` attribute reads and writes the copy."""

    def __init__(self, client: AsyncClient, stream: Duplex) -> None:
        self._transport = SimulatedTransport(stream)
        self.client = client.over(self._transport)

    async def kill_nodes(self, *names: str) -> None:
        """Simulate a power loss on nodes. Raises ApiError."""
        await self._transport.ask(pb.SimulationRequest(kill_nodes=pb.SimulationRequest.KillNodes(names=names)))

    async def pause(self, seconds: float) -> bool:
        """Advance the simulated clock, at least until something changes. Returns False if nothing changes any more."""
        return await self._transport.pause(seconds)

    async def foretell(self) -> pb.Forecast:
        """Run the simulation until it stops changing, and return how it differs from the cluster."""
        return (await self._transport.ask(pb.SimulationRequest(foretell=pb.SimulationRequest.Foretell()))).forecast


@asynccontextmanager
async def simulate(client: AsyncClient) -> AsyncIterator[Simulation]:
    """Start a simulation of the client's cluster, for the duration of the context. Raises ApiError."""
    stream = client.transport.duplex("Simulation", "Simulate")
    try:
        yield Simulation(client, stream)
    finally:
        stream.cancel()


class SimulatedTransport:
    """A `Transport` to a simulated cluster. The simulation runs as long as the stream is open."""

    def __init__(self, stream: Duplex) -> None:
        self._stream = stream
        self._turn = asyncio.Lock()
        self._changes = 0  # the number of responses during which the cluster changed
        self._paused_s = 0.0

    async def ask(self, request: pb.SimulationRequest) -> pb.SimulationResponse:
        """Send a request after all earlier requests have finished. Raises ApiError."""
        async with self._turn:
            return await self._exchange(request)

    async def _exchange(self, request: pb.SimulationRequest) -> pb.SimulationResponse:
        await self._stream.send(request)
        response: pb.SimulationResponse | None = await self._stream.receive()
        if response is None:
            raise ApiError("Expired", "the simulation has ended")
        if response.HasField("error"):
            raise ApiError.from_proto(response.error)
        if response.changed:
            self._changes += 1
        return response

    async def pause(self, seconds: float) -> bool:
        """See `Simulation.pause`."""
        # The server reports a change only once, so what other tasks see before this one's turn counts too. So does the
        # time of their pauses.
        changes, until = self._changes, self._paused_s + seconds
        async with self._turn:
            remaining = max(until - self._paused_s, 0.0)
            if remaining or self._changes == changes:
                await self._exchange(pb.SimulationRequest(wait=pb.SimulationRequest.Wait(seconds=remaining)))
                self._paused_s = max(self._paused_s, until)
            return self._changes != changes

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,  # noqa: ARG002 - the simulation has its own clock
        idempotent: bool = True,  # noqa: ARG002 - nothing is repeated here
    ) -> Any:
        if service != "Objects":
            _raise_unsupported(service, method)
        call = pb.SimulationRequest.Call(method=method, request=request.SerializeToString())
        answer = (await self.ask(pb.SimulationRequest(call=call))).answer
        return GetMessageClass(METHODS[method].output_type).FromString(answer)

    async def stream(self, service: str, method: str, request: Any) -> AsyncIterator[Any]:
        """Advance the clock until each next event. Raises ApiError Expired when nothing changes any more."""
        if (service, method) != ("Objects", "Watch"):
            _raise_unsupported(service, method)
        resumed = objects.WatchRequest()
        resumed.CopyFrom(request)
        while True:
            response = await self.unary(service, method, resumed)
            if resumed.revision and response.events:
                self._changes += 1
            resumed.revision = response.revision
            yield response

    def duplex(self, service: str, method: str) -> Duplex:
        _raise_unsupported(service, method)

    async def close(self) -> None:
        """Do nothing: the simulation ends with its context manager."""


def _raise_unsupported(service: str, method: str) -> NoReturn:
    raise ApiError(
        "MethodNotAllowed", f"{service}.{method} is not available in a simulation: only objects can be read and written"
    )
