"""Admission for the operation CONNECT, which runs before a connection to a pod, a Service or a node is opened.

Webhooks and policies see the connection's options, such as PodExecOptions, as the object. They can refuse the
connection, but cannot change the options.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.v1.streams_pb2 import ExecStart
from steersman_common.pods.execs import command_of
from steersman_control import admission
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller

KINDS: Final = {"exec": "Exec", "attach": "Attach", "portforward": "PortForward", "proxy": "Proxy"}


def options_of(start: Any) -> dict[str, Any]:
    """Return the first frame of a stream, as Kubernetes' options object for the connection."""
    options = {
        name: getattr(start, name)
        for name in ("container", "stdin", "stdout", "stderr", "tty", "path", "user")
        if hasattr(start, name)
    }
    if isinstance(start, ExecStart):
        options["command"] = list(command_of(start))
    if port := getattr(start, "port", 0):
        options["ports"] = [port]
    return options


async def admit(
    context: ApiContext,
    caller: Caller,
    resource: str,
    namespace: str,
    name: str,
    subresource: str,
    options: Mapping[str, Any],
) -> None:
    """Run admission for a connection through `subresource`. Raises the first refusal as an ApiError."""
    kind = context.registry.find(name=resource)
    webhooks = context.webhooks_for(kind)
    if webhooks is None or subresource not in KINDS:
        return
    document = {
        "kind": f"{kind.kind}{KINDS[subresource]}Options",
        "apiVersion": kind.api_version,
        "metadata": {"name": name, "namespace": namespace},
        **{key: value for key, value in options.items() if value},
    }
    request = admission.Request(admission.CONNECT, kind, document, None, subresource, caller)
    view = context.admission_view(context.namespace_of(kind, document))
    answers: dict[bytes, Any] = {}
    await webhooks.mutate(request, view, answers)
    await webhooks.validate(request, view, answers)
