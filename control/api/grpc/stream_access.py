"""Authorizes gRPC streams to pods (logs, exec, attach, port-forward). REST streams have their own checks."""

from __future__ import annotations

from typing import Any, Final

from control.api.audit import Attributes
from control.api.audit.calls import CallLog
from control.api.context import ApiContext
from control.api.webhooks import connect
from control.ca.identity import Caller
from steersman.errors import ApiError

# The method of the Streams service for each pod subresource.
METHODS: Final = {
    "log": "Logs",
    "exec": "Exec",
    "attach": "Attach",
    "portforward": "PortForward",
    "proxy": "PortForward",
    "volumes": "Volumes",
}


class StreamAccess:
    """Runs authorization and admission for streams, and writes them to the audit log."""

    def __init__(self, context: ApiContext, calls: CallLog | None) -> None:
        self._context = context
        self._calls = calls

    async def admit(
        self, caller: Caller, resource: str, namespace: str, name: str, subresource: str, start: Any
    ) -> None:
        """Run admission webhooks and policies for a stream. Raises ApiError."""
        options = connect.options_of(start)
        await connect.admit(self._context, caller, resource, namespace, name, subresource, options)

    def authorize(self, caller: Caller, verb: str, resource: str, namespace: str, name: str, subresource: str) -> None:
        """Authorize a stream. Raises ApiError if it is not allowed."""
        kind = self._context.registry.find(name=resource)
        refusal: ApiError | None = None
        try:
            self._context.require(caller, verb, kind, namespace, name, subresource)
        except ApiError as error:
            refusal = error
        if self._calls is not None:
            path = f"/steersman.v1.Streams/{METHODS[subresource]}"
            attributes = Attributes(
                caller, verb, path, kind.group, kind.version, kind.plural, subresource, namespace, name
            )
            self._calls.opened(attributes, refusal)
        if refusal is not None:
            raise refusal
