"""The gate: an external processor for Envoy that answers only when a request's backend has a pod.

Envoy sends a few headers, and keeps the request. It reads no more of a body than fits into its buffers, and cancels the
call if the client leaves. No request passes through the agent, so the gate cannot repeat or truncate one.
A pod may still see the beginning of a large upload that its client has abandoned, as an aborted request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import grpc.aio

from steersman.clock import Clock
from steersman_common.nodes.inspections import USER_AGENT
from steersman_node.envoy import clusters, connections, holding, sandbox
from steersman_node.envoy.api import external_processor_pb2 as pb
from steersman_node.envoy.api import external_processor_pb2_grpc, type_pb2
from steersman_node.envoy.availability import Availability, Verdict
from steersman_node.envoy.bodies import StreamWatch, buffered_size
from steersman_node.envoy.waiting import REQUESTS, Refusal, WaitingRequests
from steersman_node.host.isolation import in_thread

ERROR_TEXT: Final = "no healthy upstream"  # Envoy's own words, which `steer why` recognizes
EXPLANATIONS: Final = {
    Refusal.TIMEOUT: "no pod became ready in time",
    Refusal.STOPPED: "the application is stopped",
    Refusal.CHANGED: "the route has changed",
    Refusal.REQUESTS: "too many requests are waiting",
    Refusal.MEMORY: "too many uploads are waiting",
}
NOT_ACCEPTED: Final = "no pod accepted the connection in time"  # explains a timeout despite a ready pod
# After a restart of the agent, all waiting requests arrive at once.
OPTIONS: Final = (
    ("grpc.server.max_pending_requests", 2 * REQUESTS.node),
    ("grpc.server.max_pending_requests_hard_limit", 2 * REQUESTS.node),
)


class Gate(external_processor_pb2_grpc.ExternalProcessorServicer):
    """The gate's server.

    Args:
        wake: is called whenever a visitor's request starts to wait.
        envoy_memory: returns the bytes that Envoy has allocated.
    """

    def __init__(
        self,
        availability: Availability,
        waiting: WaitingRequests,
        wake: Callable[[], None],
        clock: Clock,
        envoy_memory: Callable[[], Awaitable[int]],
    ) -> None:
        self._availability = availability
        self._waiting = waiting
        self._wake = wake
        self._clock = clock
        self._streams = StreamWatch(waiting, envoy_memory)
        self._counter = connections.ConnectionCounter()
        self._server: grpc.aio.Server | None = None

    async def start(self, folder: Path) -> None:
        """Listen. Raises OSError, RuntimeError."""
        socket = folder / holding.SOCKET
        await in_thread(partial(socket.unlink, missing_ok=True))
        self._server = grpc.aio.server(options=OPTIONS)
        external_processor_pb2_grpc.add_ExternalProcessorServicer_to_server(self, self._server)
        await in_thread(self._server.add_insecure_port, f"unix:{socket}")
        await in_thread(sandbox.grant, socket)
        await self._server.start()

    async def stop(self) -> None:
        self._streams.close()
        if self._server is not None:
            await self._server.stop(None)
            self._server = None

    async def Process(self, requests: Any, context: Any) -> None:  # type: ignore[override] # noqa: N802 - gRPC's name
        metadata = dict(context.invocation_metadata())
        if connections.LIMIT in metadata:  # these streams also stay open while a request waits
            await self._counter.Process(requests, context)
            return
        first = await context.read()
        if first is not grpc.aio.EOF:
            await context.write(await self._answer(metadata, first.request_headers))

    async def _answer(self, metadata: Mapping[str, str], request: pb.HttpHeaders) -> pb.ProcessingResponse:
        route = metadata[holding.ROUTE_KEY]
        cluster = metadata[holding.CLUSTER_KEY]
        headers = {header.key: header.raw_value.decode("latin-1") for header in request.headers.headers}
        decision = self._availability.decision(cluster)
        try:
            if decision.done():
                refusal = decision.result()
            elif headers.get("user-agent") == USER_AGENT:  # a visitor who copies it gains nothing
                return _unavailable(ERROR_TEXT)
            else:
                size = 0 if request.end_of_stream else buffered_size(headers)
                refusal = self._waiting.refusal(route, size or 0) or await self._wait(decision, metadata, size)
        finally:
            decision.cancel()
        if refusal is None:
            return pb.ProcessingResponse(request_headers=pb.HeadersResponse())
        self._waiting.record_refusal(route, refusal)
        if refusal is Refusal.TIMEOUT and self._availability.refuses_connections(cluster):
            return _unavailable(f"{ERROR_TEXT}: {NOT_ACCEPTED}")
        return _unavailable(f"{ERROR_TEXT}: {EXPLANATIONS[refusal]}")

    async def _wait(self, decision: asyncio.Future[Verdict], metadata: Mapping[str, str], size: int | None) -> Verdict:
        route = metadata[holding.ROUTE_KEY]
        is_monitor = metadata[holding.MONITOR_KEY] == str(True)
        started = self._clock.monotonic()
        service = clusters.service_of(metadata[holding.CLUSTER_KEY])
        if size is None:
            self._streams.watch(route, decision)
        with self._waiting.admitted(route, service, size or 0, is_monitor=is_monitor):
            if not is_monitor:
                self._wake()
            try:
                async with asyncio.timeout(float(metadata[holding.SECONDS_KEY])):
                    return await decision
            except TimeoutError:
                return Refusal.TIMEOUT
            finally:
                self._waiting.record_wait(route, self._clock.monotonic() - started)


def _unavailable(text: str) -> pb.ProcessingResponse:
    """Return a 503. The route adds Retry-After."""
    status = type_pb2.HttpStatus(code=type_pb2.ServiceUnavailable)
    response = pb.ImmediateResponse(status=status, body=text.encode(), details=holding.NO_POD)
    return pb.ProcessingResponse(immediate_response=response)
