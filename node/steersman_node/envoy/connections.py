"""Counts how many requests each client has in flight, for routes with `limit-connections`.

Envoy has no per-client limit of its own. It opens a stream to the agent for each request of such a route and closes
it when the request is over (its ext_proc filter). While no agent runs, no request is refused.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

import grpc.aio

from steersman_node.envoy.api import external_processor_pb2 as pb
from steersman_node.envoy.api import external_processor_pb2_grpc, type_pb2

ROUTE, LIMIT = "steersman-route", "steersman-limit"  # gRPC metadata keys
CLIENT: Final = "x-real-ip"  # the header with the client's address, set by `steersman_node.envoy.clients`
COUNTED: Final[dict[str, object]] = {
    "grpc_service": {"envoy_grpc": {"cluster_name": "agent"}},
    "failure_mode_allow": True,
    "message_timeout": "1s",
    "forward_rules": {"allowed_headers": {"patterns": [{"exact": CLIENT}]}},
    # Asking for the trailers makes Envoy keep the stream open until the response is complete.
    "processing_mode": {"response_header_mode": "SKIP", "response_trailer_mode": "SEND"},
}


def route_metadata(route: str, limit: int) -> Iterator[tuple[str, str]]:
    """The route metadata that Envoy sends the agent with each request."""
    yield ROUTE, route
    yield LIMIT, str(limit)


class ConnectionCounter(external_processor_pb2_grpc.ExternalProcessorServicer):
    """An external processor for Envoy that counts each client's requests in flight.

    Attributes:
        open: requests in flight, by route and client.
    """

    def __init__(self) -> None:
        self.open: Counter[tuple[str, str]] = Counter()

    async def Process(self, _requests: Any, context: Any) -> None:  # type: ignore[override] # noqa: N802 - gRPC's name
        metadata = dict(context.invocation_metadata())
        first = await context.read()
        if first is grpc.aio.EOF:
            return
        key = metadata[ROUTE], client_of(first)
        if self.open[key] >= int(metadata[LIMIT]):
            status = type_pb2.HttpStatus(code=type_pb2.ServiceUnavailable)
            await context.write(pb.ProcessingResponse(immediate_response=pb.ImmediateResponse(status=status)))
            return
        self.open[key] += 1
        try:
            await context.write(pb.ProcessingResponse(request_headers=pb.HeadersResponse()))
            while await context.read() is not grpc.aio.EOF:
                await context.write(pb.ProcessingResponse(response_trailers=pb.TrailersResponse()))
        finally:
            self.open[key] -= 1
            if not self.open[key]:
                del self.open[key]


def client_of(request: pb.ProcessingRequest) -> str:
    """Return the address that a request came from."""
    headers = request.request_headers.headers.headers
    return next((header.raw_value.decode("latin-1") or header.value for header in headers if header.key == CLIENT), "")
