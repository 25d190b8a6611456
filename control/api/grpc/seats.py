"""Applies API Priority and Fairness (`control.api.flowcontrol`) to gRPC calls on objects.

Administrators, agents and members skip classification, because their requests must never be queued.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from control.api.audit.messages import attributes_of
from control.api.flowcontrol import Flow, FlowControl
from control.api.requestinfo import RequestInfo
from control.ca.identity import MASTERS, Caller
from control.registry import Registry

Handler = Callable[[Any, Caller], Awaitable[Any]]


def seated(method: str, handler: Handler, flows: FlowControl, registry: Registry) -> Handler:
    """Wrap a handler so that each call holds a flow control seat while it runs."""

    async def answer(request: Any, caller: Caller) -> Any:
        if caller.via or caller.is_member or caller.node or MASTERS in caller.groups:
            return await handler(request, caller)
        flow = _flow(method, request, caller, flows, registry)
        if flow is None:
            return await handler(request, caller)
        seat = flow if flow.enter() else await flows.wait(flow)
        since = flow.now()
        try:
            return await handler(request, caller)
        finally:
            seat.leave(since)

    return answer


def _flow(method: str, request: Any, caller: Caller, flows: FlowControl, registry: Registry) -> Flow | None:
    """Return a call's flow. A batch is classified by its first write."""
    attributes = next((first for first, _ in attributes_of(method, request, caller, registry)), None)
    if attributes is None:
        return None
    if not attributes.resource:
        return flows.of_path(caller, attributes.verb, attributes.path)
    info = RequestInfo(
        attributes.group,
        attributes.version,
        attributes.resource,
        attributes.namespace,
        attributes.name,
        attributes.subresource,
    )
    return flows.of_resource(caller, attributes.verb, info)
