"""nodes/proxy: the pages of a node's agent, over a stream that the agent opens. Nodes need no open port.

    /api/v1/nodes/[SCHEME:]NAME[:PORT]/proxy/PATH        scheme and port are ignored: an agent has neither

Only reading is possible. `steersman_control.api.authorization.kubelet` defines the permission for each page.
"""

from __future__ import annotations

from aiohttp import web

from steersman.errors import ApiError, unavailable
from steersman.v1.streams_pb2 import PageStart
from steersman_control.api.authorization.kubelet import rights
from steersman_control.api.context import ApiContext
from steersman_control.api.requestinfo import Target
from steersman_control.api.rest.streams.pod_proxy_subresource import split_name
from steersman_control.transport.duplex import BROKEN, Duplex, refusal


def page_start(target: Target, path: str, query: str) -> PageStart:
    """Build the request for the agent. Raises ApiError 400."""
    return PageStart(node=split_name(target.name)[1], path=path.strip("/"), query=query)


def require_page(context: ApiContext, target: Target, start: PageStart) -> None:
    """Authorize a request for an agent's endpoint.

    Raises ApiError Forbidden, naming nodes/proxy, unless the caller may read a page.
    """
    refused: ApiError | None = None
    for subresource in rights(start.path):
        try:
            context.require(target.caller, "get", target.resource, "", start.node, subresource)
        except ApiError as error:
            refused = error
        else:
            return
    assert refused is not None
    raise refused


async def serve_page(request: web.BaseRequest, duplex: Duplex) -> web.StreamResponse:
    """Stream an agent's response to the client. Raises ApiError."""
    response: web.StreamResponse | None = None
    while (frame := await duplex.receive()) is not None:
        match frame.WhichOneof("frame"):
            case "headed":
                response = web.StreamResponse(
                    status=frame.headed.status, headers={"Content-Type": frame.headed.content_type}
                )
                await response.prepare(request)
            case "stdout" if response is not None:
                if request.method != "HEAD":
                    await response.write(frame.stdout)
            case "exit" if response is not None:
                await response.write_eof()
                return response
            case "refused":
                raise refusal(frame.refused)
    raise unavailable(BROKEN)
