"""The permission and the admission of gRPC streams to pods and nodes. REST streams have their own checks."""

from __future__ import annotations

from typing import Any, Final

import grpc.aio

from steersman.errors import ApiError, bad_request
from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.grpc import userswitch
from steersman_control.api.webhooks import connect
from steersman_control.ca.identity import Caller

FIRST_FRAMES: Final = {  # what the first frame of each method contains
    "Exec": "exec",
    "Attach": "attach",
    "PortForward": "dial",
    "NodePage": "page",
    "Volumes": "volumes",
    "Inspect": "inspect",
}


async def first_frame(method: str, request: Any, context: Any) -> StreamFrame:
    """Return the frame that starts a stream. Raises ApiError."""
    if method == "Logs":
        return StreamFrame(logs=request)
    first: Any = await context.read()
    if first is grpc.aio.EOF or first.WhichOneof("frame") != FIRST_FRAMES[method]:
        raise bad_request(f"the first frame of this call must contain `{FIRST_FRAMES[method]}`")
    frame: StreamFrame = first
    return frame


def access_of(start: StreamFrame, caller: Caller) -> Access:
    """Return the permission that a stream needs. Raises ApiError if no permission suffices."""
    match start.WhichOneof("frame"):
        case "logs":
            return _of_pod("get", start.logs, "log")
        case "exec":
            return _of_pod("create", start.exec, "exec")
        case "attach":
            return _of_pod("create", start.attach, "attach")
        case "dial":
            return _of_pod("create", start.dial, "proxy" if start.dial.pod_address else "portforward")
        case "page":
            return Access("get", "", "nodes", "", start.page.node, "proxy")
        case "volumes":
            # These verbs are separate, so that a role that may `get` everything cannot read volume data.
            volumes = start.volumes
            exports = (volumes.EXPORT, volumes.EXPORT_UNUSED, volumes.EXPORT_STEPS)
            verb = "export" if volumes.mode in exports else "import"
            return Access(verb, "", "nodes", "", volumes.node, "volumes")
    if not caller.is_member:
        raise ApiError("Forbidden", "only members may call Inspect: use `steer why`")
    return Access("get", "", "nodes", "", start.inspect.node, "inspect")


async def admit(context: ApiContext, caller: Caller, start: StreamFrame) -> None:
    """Run admission for a stream that connects to a pod or an agent. Raises ApiError."""
    kind = start.WhichOneof("frame")
    if start.exec.user:
        await userswitch.admit(context, caller, start.exec)
    if kind in ("exec", "attach", "dial", "page"):
        access = access_of(start, caller)
        options = connect.options_of(getattr(start, kind))
        await connect.admit(
            context, caller, access.resource, access.namespace, access.name, access.subresource, options
        )


def _of_pod(verb: str, start: Any, subresource: str) -> Access:
    return Access(verb, "", "pods", start.namespace or "default", start.pod, subresource)
