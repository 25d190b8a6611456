"""pods/log: a container's output as the body of a response.

A request that cannot be served (no such container, not started, no previous instance) is refused before the response
begins, with a Status. After that the body is the log, line by line; with `follow` it continues until the container ends
or the client leaves. Over a WebSocket the log comes in messages.
"""

from __future__ import annotations

import base64
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from aiohttp import WSCloseCode, web

from steersman.clock import parse_time
from steersman.errors import ApiError, unavailable
from steersman.v1.streams_pb2 import LogsRequest, StreamFrame
from steersman_control.api.rest.query import flag
from steersman_control.api.rest.streams.connections import accept_websocket, requests_upgrade, while_open
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.transport.duplex import BROKEN, Duplex, refusal

STREAMS: Final = ("All", "Stdout", "Stderr")
BASE64: Final = "base64.binary.k8s.io"
PROTOCOLS: Final = ("binary.k8s.io", BASE64)  # WebSocket subprotocols

# The numeric parameters, each with its field of LogsRequest and its minimum.
NUMBERS: Final = (
    ("tailLines", "tail_lines", 0),
    ("sinceSeconds", "since_seconds", 1),
    ("limitBytes", "limit_bytes", 1),
)


def log_request(namespace: str, pod: str, query: Mapping[str, str]) -> LogsRequest:
    """Build a LogsRequest from query parameters. Raises ApiError 422 with every parameter that is wrong."""
    request = LogsRequest(
        namespace=namespace,
        pod=pod,
        container=query.get("container", ""),
        follow=bool(flag(query, "follow")),
        previous=bool(flag(query, "previous")),
        timestamps=bool(flag(query, "timestamps")),
        since_time=query.get("sinceTime", ""),
        stream=query.get("stream", ""),
    )
    errors = ErrorList()
    for name, field, minimum in NUMBERS:
        text = query.get(name, "")
        if not text:
            continue
        digits = text.removeprefix("-")
        if not (digits.isascii() and digits.isdecimal() and len(digits) < 19):
            raise ApiError(
                "BadRequest", f'strconv.ParseInt: parsing "{text}": invalid syntax ({name} must be a number)'
            )
        number = int(text)
        if number < minimum:
            rule = "must be greater than 0" if minimum else "must be greater than or equal to 0"
            errors.invalid(name, number, rule)
        else:
            setattr(request, field, number)
    if request.since_time and query.get("sinceSeconds"):
        errors.forbidden("", "at most one of `sinceTime` or `sinceSeconds` may be specified")
    elif request.since_time:
        try:
            parse_time(request.since_time)
        except ValueError:
            errors.invalid("sinceTime", request.since_time, "must be an RFC 3339 time")
    if request.stream and request.stream not in STREAMS:
        errors.unsupported("stream", request.stream, STREAMS)
    elif request.stream not in ("", "All") and request.HasField("tail_lines"):
        errors.forbidden("", "`tailLines` and specific `stream` are mutually exclusive for now")
    errors.refuse("PodLogOptions", pod, "")
    return request


async def serve_log(request: web.BaseRequest, duplex: Duplex) -> web.StreamResponse:
    """Stream a log from the agent to the client. Raises ApiError if the agent refuses."""
    first = await duplex.receive()
    if first is None:
        raise unavailable(BROKEN)
    if first.WhichOneof("frame") == "refused":
        raise refusal(first.refused)
    if isinstance(request, web.Request) and requests_upgrade(request, "websocket"):
        return await _serve_websocket(request, first, duplex)
    response = web.StreamResponse(headers={"Content-Type": "text/plain", "Cache-Control": "no-cache, private"})
    response.enable_chunked_encoding()
    await response.prepare(request)
    if not await _relay(first, duplex, response.write):
        response.force_close()
        if request.transport is not None:
            request.transport.abort()  # the headers are sent, so only a truncated body can signal the error
        return response
    await response.write_eof()
    return response


async def _relay(first: StreamFrame, duplex: Duplex, write: Callable[[bytes], Awaitable[None]]) -> bool:
    """Relay the log, piece by piece; return whether it was complete."""
    frame: StreamFrame | None = first
    while frame is not None and frame.WhichOneof("frame") == "stdout":
        if frame.stdout:
            await write(frame.stdout)
        try:
            frame = await duplex.receive()
        except ApiError:
            frame = None
    return frame is not None and frame.WhichOneof("frame") == "exit"


async def _serve_websocket(request: web.Request, first: StreamFrame, duplex: Duplex) -> web.StreamResponse:
    """Send the log as WebSocket messages: in binary, or in base64 for clients that can only read text."""
    websocket = await accept_websocket(request, PROTOCOLS)

    async def write(data: bytes) -> None:
        if websocket.ws_protocol == BASE64:
            await websocket.send_str(base64.b64encode(data).decode())
        else:
            await websocket.send_bytes(data)

    complete = await while_open(websocket, _relay(first, duplex, write))
    await websocket.close(code=WSCloseCode.OK if complete else WSCloseCode.INTERNAL_ERROR)
    return websocket
