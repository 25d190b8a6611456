"""Writes clients' gRPC calls to the audit log, as the equivalent REST requests.

Calls that another member forwarded here were logged there; members' own calls are not logged. A batch has one
entry for each write in it, all with the same audit ID.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing
from typing import Any, Final
from urllib.parse import unquote

from control.api.audit.messages import attributes_of, simulated_reads
from control.api.audit.policy import Attributes
from control.api.audit.trail import Auditor, Entry
from control.ca.identity import Caller, anonymous
from control.registry import Registry
from control.transport import bridged
from steersman.clock import Entropy
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

_PEER = re.compile(r"ipv[46]:(.*):\d+")
SIMULATED_METHOD: Final = "steersman.io/simulated-method"  # annotation of a read inside a simulation
SWITCHING: Final = 101  # the status code of a stream that has started, as for a WebSocket


class CallLog:
    """Writes audit entries for the gRPC servicers."""

    def __init__(self, auditor: Auditor, registry: Registry, entropy: Entropy) -> None:
        self._auditor = auditor
        self._registry = registry
        self._entropy = entropy

    async def unary(
        self, method: str, context: Any, request: Any, caller: Caller, handle: Callable[[], Awaitable[Any]]
    ) -> Any:
        """Log a unary call."""
        entries = self._entries(method, context, request, caller)
        if not entries:
            return await handle()
        try:
            response = await handle()
        except BaseException as error:
            for entry in entries:
                entry.fail(error)
            raise
        self._complete(entries, method, request, response)
        return response

    async def stream(
        self, method: str, context: Any, request: Any, caller: Caller, responses: AsyncGenerator[Any, None]
    ) -> AsyncGenerator[Any, None]:
        """Log a server-streaming call."""
        entries = self._entries(method, context, request, caller)
        code, reason, message = 200, "", ""
        try:
            async with aclosing(responses):
                async for response in responses:
                    for entry in entries:
                        entry.started(code)
                    yield response
        except ApiError as error:
            code, reason, message = error.code, error.reason, error.message
            raise
        finally:
            for entry in entries:
                entry.complete(code, reason=reason, message=message)

    def opened(self, attributes: Attributes, refusal: ApiError | None) -> None:
        """Log that a stream to a pod (logs, exec) began, or was refused."""
        if attributes.caller.via or attributes.caller.is_member:
            return
        entry = self._auditor.begin(attributes)
        if entry is None:
            return
        if refusal is None:
            entry.started(SWITCHING)
        else:
            entry.fail(refusal)

    def unauthenticated(self, context: Any, error: ApiError) -> None:
        """Log a call whose credentials are invalid or revoked. As in REST, it has no user and names no object."""
        attributes = Attributes(anonymous(), "post", "/steersman.v1", **_client_attributes(context))
        if (entry := self._auditor.entry(attributes, "")) is not None:
            entry.finish(error)

    def simulated(self, context: Any, method: str, data: bytes, caller: Caller, error: ApiError | None) -> None:
        """Log the objects that a call inside a simulation read."""
        if caller.via or caller.is_member:
            return
        audit_id = self._entropy.uid()
        for attributes in simulated_reads(method, data, caller, self._registry, **_client_attributes(context)):
            if (entry := self._auditor.entry(attributes, audit_id)) is not None:
                entry.annotations[SIMULATED_METHOD] = method
                entry.finish(error)

    def _entries(self, method: str, context: Any, request: Any, caller: Caller) -> dict[Entry, int]:
        """Begin the entries that the policy does not omit. Return each with the position of its operation in the call."""
        if caller.via or caller.is_member:
            return {}
        audit_id = self._entropy.uid()
        entries = {}
        operations = attributes_of(method, request, caller, self._registry, **_client_attributes(context))
        for position, (attributes, body) in enumerate(operations):
            entry = self._auditor.begin(attributes, audit_id)
            if entry is not None:
                entry.request = body
                entries[entry] = position
        return entries

    def _complete(self, entries: Mapping[Entry, int], method: str, request: Any, response: Any) -> None:
        if isinstance(response, pb.BatchResponse):
            pairs = zip(request.writes, response.results, strict=True)
            results = [result for write, result in pairs if write.WhichOneof("write")]
            for entry, position in entries.items():
                result = results[position]
                if result.HasField("error"):
                    entry.complete(result.error.code, reason=result.error.reason, message=result.error.message)
                else:
                    entry.complete(_status_code(entry, result.response), result.response.object.json)
            return
        for entry, position in entries.items():
            if method == "Bind" and response.refused[position]:
                entry.fail(ApiError("Conflict", response.refused[position]))
            else:
                entry.complete(_status_code(entry, response), _response_body(entry, method, response))


def _status_code(entry: Entry, response: Any) -> int:
    if entry.attributes.verb == "create":
        return 201
    return 201 if getattr(response, "outcome", None) == pb.WriteResponse.CREATED else 200


def _response_body(entry: Entry, method: str, response: Any) -> bytes:
    if not entry.wants_response:
        return b""
    if method == "List":
        # A Table response has no items.
        return b'{"kind":"List","apiVersion":"v1","items":%b}' % (response.items or b"[]")
    return bytes(response.object.json) if hasattr(response, "object") else b""


def _client_attributes(context: Any) -> dict[str, Any]:
    match = _PEER.fullmatch(unquote(context.peer() or ""))
    agent = next((str(value) for key, value in context.invocation_metadata() or () if key == "user-agent"), "")
    client = None if match else bridged.client_of(context)
    source = match[1].strip("[]") if match else client.address if client else ""
    return {"user_agent": agent, "sources": (source,) if source else ()}
