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

from control.api.rest.query import flag
from control.api.rest.streams.connections import accept_websocket, requests_upgrade, while_open
from control.transport.duplex import BROKEN, Duplex, refusal
from steersman.clock import parse_time
from steersman.errors import ApiError, Cause, invalid, unavailable
from steersman.v1.streams_pb2 import LogsRequest, StreamFrame

STREAMS: Final = ("All", "Stdout", "Stderr")
BASE64: Final = "base64.binary.k8s.io"
PROTOCOLS: Final = ("binary.k8s.io", BASE64)  # WebSocket subprotocols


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
    causes: list[Cause] = []
    for name, minimum in (("tailLines", 0), ("sinceSeconds", 1), ("limitBytes", 1)):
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
            causes.append(Cause("FieldValueInvalid", f"Invalid value: {number}: {rule}", name))
            continue
        match name:
            case "tailLines":
                request.tail_lines = number
            case "sinceSeconds":
                request.since_seconds = number
            case _:
                request.limit_bytes = number
    if request.since_time and query.get("sinceSeconds"):
        message = "Forbidden: at most one of `sinceTime` or `sinceSeconds` may be specified"
        causes.append(Cause("FieldValueForbidden", message))
    elif request.since_time:
        try:
            parse_time(request.since_time)
        except ValueError:
            message = f'Invalid value: "{request.since_time}": must be an RFC 3339 time'
            causes.append(Cause("FieldValueInvalid", message, "sinceTime"))
    if request.stream and request.stream not in STREAMS:
        names = ", ".join(f'"{name}"' for name in STREAMS)
        message = f'Unsupported value: "{request.stream}": supported values: {names}'
        causes.append(Cause("FieldValueNotSupported", message, "stream"))
    elif request.stream not in ("", "All") and request.HasField("tail_lines"):
        message = "Forbidden: `tailLines` and specific `stream` are mutually exclusive for now"
        causes.append(Cause("FieldValueForbidden", message))
    if causes:
        raise invalid("PodLogOptions", pod, causes)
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
