"""An in-process SDK transport that calls the handlers of the same member directly.

Controllers, scheduler and sessions use the ordinary client over this, so they could run in another process with no
change. Writes fail with ServiceUnavailable when this member does not lead: they are never forwarded, because only the
leader may make these decisions.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, NoReturn

from google.protobuf.message import Message

from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, Duplex
from steersman_control.api.handlers import Handlers
from steersman_control.ca.identity import Caller


class LocalTransport:
    """`steersman.transport.Transport` over the handlers."""

    def __init__(self, handlers: Handlers, caller: Caller) -> None:
        self._caller = caller
        self._unary = {
            "Get": handlers.get,
            "List": handlers.list,
            "Create": handlers.create,
            "Update": handlers.update,
            "Apply": handlers.apply,
            "Patch": handlers.patch,
            "Delete": handlers.delete,
            "DeleteCollection": handlers.delete_collection,
            "Batch": handlers.batch,
            "Kinds": handlers.kinds,
            "Schema": handlers.schema,
            "History": handlers.history,
            "Moment": handlers.moment,
            "Why": handlers.why,
            "SurveyData": handlers.survey_data,
            "CheckProxies": handlers.check_proxies,
            "Changes": handlers.changes,
            "KeptLogs": handlers.kept_logs,
            "ReadKeptLog": handlers.read_kept_log,
            "Problems": handlers.problems,
            "Trace": handlers.trace,
            "Undo": handlers.undo,
        }
        self._watch: Any = handlers.watch

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,  # noqa: ARG002 - nothing is repeated here
    ) -> Any:
        """Call a method of the object service."""
        function: Any = self._unary.get(method)
        if service != "Objects" or function is None:
            _unsupported(service, method)
        try:
            async with asyncio.timeout(timeout):
                return await function(request, self._caller)
        except TimeoutError:
            raise ApiError("Timeout", f"{method} timed out after {timeout:g} s") from None

    def stream(self, service: str, method: str, request: Message) -> AsyncIterator[Any]:
        """Watch objects."""
        if (service, method) != ("Objects", "Watch"):
            _unsupported(service, method)
        return self._watch(request, self._caller)

    def duplex(self, service: str, method: str) -> Duplex:
        """Not supported: the object service has no bidirectional method."""
        _unsupported(service, method)

    async def close(self) -> None:
        """Do nothing: there are no resources to release."""


def _unsupported(service: str, method: str) -> NoReturn:
    raise ApiError("MethodNotAllowed", f"{service}.{method} is not available to in-process clients")
