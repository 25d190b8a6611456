"""The xDS server, on a Unix socket. Envoy connects to it, and reconnects after the agent restarts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import grpc.aio

from steersman_node.envoy import sandbox
from steersman_node.envoy.api import discovery_pb2 as pb
from steersman_node.envoy.api import discovery_pb2_grpc, external_processor_pb2_grpc
from steersman_node.envoy.connections import ConnectionCounter
from steersman_node.envoy.discovery import Answered, DeltaStream
from steersman_node.envoy.instance import NAME_HEADER, UNNAMED
from steersman_node.envoy.resources import LISTENERS, Snapshot
from steersman_node.host.isolation import in_thread

ENDPOINTS_TIMEOUT_S: Final = 2.0  # the longest that routes are held back until Envoy requests a cluster's endpoints
UNBOUNDED: Final = (("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1))


class DiscoveryServer(discovery_pb2_grpc.AggregatedDiscoveryServiceServicer):
    """Sends every Envoy that connects the newest snapshot, and then the changes.

    Several Envoys are connected during a replacement. `answered` gets only the answers of the one whose name `is_current`.
    """

    def __init__(self, answered: Answered, is_current: Callable[[str], bool]) -> None:
        self._answered = answered
        self._is_current = is_current
        self._by_envoy: dict[str, DeltaStream] = {}
        self._snapshot: Snapshot = {}
        self._streams: dict[DeltaStream, asyncio.Event] = {}
        self._server: grpc.aio.Server | None = None

    async def start(self, socket: Path, snapshot: Snapshot) -> None:
        """Listen. Raises OSError, RuntimeError."""
        self._snapshot = snapshot
        await in_thread(partial(socket.unlink, missing_ok=True))
        self._server = grpc.aio.server(options=UNBOUNDED)
        discovery_pb2_grpc.add_AggregatedDiscoveryServiceServicer_to_server(self, self._server)
        external_processor_pb2_grpc.add_ExternalProcessorServicer_to_server(ConnectionCounter(), self._server)
        await in_thread(self._server.add_insecure_port, f"unix:{socket}")
        await in_thread(sandbox.grant, socket)
        await self._server.start()

    async def stop(self) -> None:
        if self._server is not None:
            await self._server.stop(None)
            self._server = None

    def publish(self, snapshot: Snapshot) -> None:
        """Make `snapshot` the current configuration."""
        self._snapshot = snapshot
        for stream, wake in self._streams.items():
            stream.snapshot = snapshot
            wake.set()

    def offer_again(self, kind: str, names: Iterable[str]) -> None:
        """Offer rejected resources again."""
        for stream, wake in self._streams.items():
            stream.offer_again(kind, names)
            wake.set()

    def is_settled(self, envoy: str) -> bool:
        """Whether the Envoy with this name is connected, and has accepted or rejected the whole snapshot."""
        return envoy in self._by_envoy and self._by_envoy[envoy].is_settled

    def rejections(self, envoy: str) -> dict[str, str]:
        """Return why an Envoy rejected resources, by their names."""
        return self._by_envoy[envoy].rejections() if envoy in self._by_envoy else {}

    def listeners(self) -> Collection[str]:
        """Return the names of the desired listeners."""
        return self._snapshot.get(LISTENERS, {}).keys()

    def report_again(self, envoy: str) -> None:
        """Pass on the answers that an Envoy gave before it became the current one."""
        if envoy in self._by_envoy:
            self._by_envoy[envoy].report_again()

    async def DeltaAggregatedResources(  # type: ignore[override] # noqa: N802 - gRPC's name; it writes by itself
        self, requests: AsyncIterator[pb.DeltaDiscoveryRequest], context: Any
    ) -> None:
        envoy = dict(context.invocation_metadata()).get(NAME_HEADER, UNNAMED)

        def answered(kind: str, sent: Mapping[str, str], reason: str) -> None:
            if self._is_current(envoy):
                self._answered(kind, sent, reason)

        stream, wake = DeltaStream(self._snapshot, answered), asyncio.Event()
        self._by_envoy[envoy] = stream
        self._streams[stream] = wake
        listening = asyncio.create_task(_listen(requests, stream, wake))
        listening.add_done_callback(lambda _: wake.set())
        try:
            patient = True
            while not listening.done():
                wake.clear()
                while response := stream.next_response(patient=patient):
                    await context.write(response)
                patient = await _woken(wake, ENDPOINTS_TIMEOUT_S if stream.waits else None)
        finally:
            listening.cancel()
            del self._streams[stream]
            if self._by_envoy.get(envoy) is stream:
                del self._by_envoy[envoy]


async def _listen(requests: AsyncIterator[pb.DeltaDiscoveryRequest], stream: DeltaStream, wake: asyncio.Event) -> None:
    async for request in requests:
        stream.receive(request)
        wake.set()


async def _woken(wake: asyncio.Event, seconds: float | None) -> bool:
    """Wait for an event or the timeout; return whether there was an event."""
    try:
        async with asyncio.timeout(seconds):
            await wake.wait()
    except TimeoutError:
        return False
    return True
