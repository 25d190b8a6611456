"""Webhooks and policies are asked before a connection to a pod, a Service or a node is opened, too: the operation
CONNECT.

What they see as the object is what was asked for, PodExecOptions and the like; they may refuse it and change nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control import admission
from control.api.context import ApiContext
from control.identity import Caller

KINDS: Final = {"exec": "Exec", "attach": "Attach", "portforward": "PortForward", "proxy": "Proxy"}


def options_of(start: Any) -> dict[str, Any]:
    """The first frame of a stream, as Kubernetes' options object for the connection."""
    options = {
        name: getattr(start, name)
        for name in ("container", "stdin", "stdout", "stderr", "tty", "path")
        if hasattr(start, name)
    }
    if command := getattr(start, "command", ()):
        options["command"] = list(command)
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
    """Ask about a connection by `subresource`. Raises ApiError, the first refusal."""
    found = context.registry.find(name=resource)
    webhooks = context.webhooks_for(found)
    if webhooks is None or subresource not in KINDS:
        return
    document = {
        "kind": f"{found.kind}{KINDS[subresource]}Options",
        "apiVersion": found.api_version,
        "metadata": {"name": name, "namespace": namespace},
        **{key: value for key, value in options.items() if value},
    }
    request = admission.Request(admission.CONNECT, found, document, None, subresource, caller)
    view = context.admission_view(context.namespace_of(found, document))
    answers: dict[bytes, Any] = {}
    await webhooks.mutate(request, view, answers)
    await webhooks.validate(request, view, answers)
