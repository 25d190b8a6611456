"""Describes a gRPC call to the chain of guards (`steersman_control.api.chain`), and puts the chain in front of each method.

A peer that disconnects during a call is not an error. The calls of members are not audited, and neither are the calls
that they forward, which the receiving member has logged.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import aclosing
from typing import Any, Final

import grpc.aio

from steersman.errors import ApiError, bad_request
from steersman.v1.objects_pb2 import WatchRequest
from steersman_control.api.audit import Attributes, calls
from steersman_control.api.audit.messages import attributes_of
from steersman_control.api.authentication import impersonation
from steersman_control.api.authorization import Access
from steersman_control.api.chain import Chain, Exchange, Operation
from steersman_control.api.flowcontrol import Flow, FlowControl
from steersman_control.api.grpc import stream_access
from steersman_control.api.grpc.credentials import CallerResolver, Metadata, client_address
from steersman_control.api.limits import HEADER_BYTES
from steersman_control.api.methods import GROUP, Check, Credentials, Method, method_of
from steersman_control.api.requestinfo import RequestInfo
from steersman_control.ca.identity import MASTERS, Caller, anonymous
from steersman_control.registry import Registry
from steersman_control.transport import metrics
from steersman_control.transport.rpc import Service, internal_error, refuse

log = logging.getLogger("control.api")

OK: Final = 200
SWITCHING: Final = 101  # the status code of a stream that has started, as for a WebSocket

Handler = Callable[[Any, Any, Caller], Any]  # (request, context, caller), see `Service`
GuardedHandler = Callable[[Any, Any], Awaitable[Any]]  # (request, context), as gRPC calls it


class GrpcChain:
    """The chain of guards, for a member's gRPC servers."""

    def __init__(self, chain: Chain, callers: CallerResolver, registry: Registry) -> None:
        self._chain = chain
        self._callers = callers
        self._registry = registry

    def guard(self, service: Service, name: str) -> GuardedHandler:
        """Return a service's method with the chain in front of it. Raises AttributeError if the servicer lacks it."""
        method = method_of(service.descriptor.methods_by_name[name])
        handler: Handler = getattr(service.servicer, name)
        on_unauthorized = service.on_unauthorized.get(name)
        exchange_type = _StreamExchange if method.is_stream else _CallExchange

        async def serve(request: Any, context: Any) -> Any:
            exchange = exchange_type(method, handler, self._callers, self._registry, request, context)
            try:
                return await self._chain.serve(exchange)
            except ApiError as error:
                problem = error
            except (grpc.aio.BaseError, asyncio.InvalidStateError) as error:
                log.debug("the client of %s disconnected: %s", method.label, error)
                return None
            if on_unauthorized is not None and exchange.caller is None and problem.reason == "Unauthorized":
                try:
                    await on_unauthorized(context)
                except ApiError as error:
                    problem = error
            return await refuse(context, problem)

        return serve

    async def call(self, service: Service, name: str, request: Any, context: Any) -> Any:
        """Serve a part of another call as a unary call of its own, with that call's context. Raises ApiError."""
        method = method_of(service.descriptor.methods_by_name[name])
        handler: Handler = getattr(service.servicer, name)
        return await self._chain.serve(_CallExchange(method, handler, self._callers, self._registry, request, context))


class _CallExchange(Exchange[Any]):
    """One call with a single response."""

    _is_routed = False
    _revocation: ApiError | None = None

    def __init__(
        self, method: Method, handler: Handler, callers: CallerResolver, registry: Registry, request: Any, context: Any
    ) -> None:
        self._method = method
        self._handler = handler
        self._callers = callers
        self._registry = registry
        self._request = request
        self._context = context
        self._metadata: Metadata = context.invocation_metadata() or ()
        self._task = asyncio.current_task()  # gRPC runs each call in its own task

    async def authenticate(self) -> Caller:
        for key, value in self._metadata:
            if len(value) > HEADER_BYTES:
                raise bad_request(f"the metadata {key} has {len(value)} bytes, and the limit is {HEADER_BYTES}")
        credentials = self._method.row.credentials
        if credentials is Credentials.PEER:
            return self._callers.peer(self._context, self._metadata)
        if credentials is Credentials.IN_MESSAGE:
            return anonymous()
        return await self._callers.user(self._context, self._metadata)

    def is_public(self) -> bool:
        return self._method.row.credentials in (Credentials.OPTIONAL, Credentials.IN_MESSAGE)

    def needs_current_revocations(self) -> bool:
        return self._method.row.credentials is not Credentials.PEER  # an agent must soon try another member

    def end(self, error: ApiError) -> None:
        assert self._task is not None
        self._revocation = error
        self._task.cancel()

    def impersonation(self) -> Iterable[tuple[str, str]] | None:
        if self._method.row.credentials is not Credentials.USER:
            return None
        if not impersonation.is_requested([key for key, _ in self._metadata]):
            return None
        return [(key, value) for key, value in self._metadata if isinstance(value, str)]

    async def route(self, _caller: Caller) -> None:
        self._is_routed = True

    def operations(self, caller: Caller) -> Iterable[Operation]:
        if caller.via or (caller.is_member and caller.behind is None):
            return ()
        address = client_address(self._context)
        user_agent = next((str(value) for key, value in self._metadata if key == "user-agent"), "")
        return self._describe(caller, user_agent=user_agent, sources=(address,) if address else ())

    def _describe(self, caller: Caller, **client: Any) -> Iterable[Operation]:
        """Describe the call as REST requests. The message of a caller who was refused is not read."""
        if self._is_routed and self._method.row.audited_as is not None:
            operations = attributes_of(self._method, self._request, caller, self._registry, **client)
            if (first := next(operations, None)) is not None:
                yield first
                yield from operations
                return
        yield Attributes(caller, "post", self._method.path, **client), b""

    def count_start(self) -> None:
        pass

    def classify(self, flows: FlowControl, caller: Caller) -> Flow | None:
        """Classify a call by its first operation. Administrators, agents and members are never queued."""
        if not self._method.row.takes_seat or caller.via or caller.is_member or caller.node or MASTERS in caller.groups:
            return None
        attributes, _ = next(iter(self._describe(caller)))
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

    def access(self) -> Access | None:
        action = self._method.row.permission
        if isinstance(action, Check):
            return None
        return Access(action.verb, GROUP, action.resource, name=action.name_in(self._request))

    def handle(self, caller: Caller) -> Awaitable[Any]:
        response: Awaitable[Any] = self._handler(self._request, self._context, caller)
        return response

    def audit_response(self, response: Any) -> None:
        calls.complete(self.entries, self._method.label, self._request, response)

    def error_of(self, failure: BaseException) -> ApiError | None:
        if isinstance(failure, ApiError):
            return failure
        if isinstance(failure, asyncio.CancelledError) and self._revocation is not None and self._task is not None:
            self._task.uncancel()
            return self._revocation
        if not isinstance(failure, Exception):
            return None
        return internal_error(self._method.label, failure)

    def count_end(self, outcome: Any, seconds: float) -> None:
        metrics.observe("grpc", self._method.label, _code_of(outcome), seconds)


class _StreamExchange(_CallExchange):
    """One call that streams its responses."""

    _access: Access | None = None
    _is_open = False
    _is_finished = False

    async def route(self, caller: Caller) -> None:
        if self._method.is_pod_stream:
            self._request = await stream_access.first_frame(self._method.label, self._request, self._context)
            self._access = stream_access.access_of(self._request, caller)
        self._is_routed = True

    def _describe(self, caller: Caller, **client: Any) -> Iterable[Operation]:
        access = self._access
        if access is None:
            return super()._describe(caller, **client)
        target = access.resource, access.subresource, access.namespace, access.name
        return ((Attributes(caller, access.verb, self._method.path, access.group, "v1", *target, **client), b""),)

    def count_start(self) -> None:
        self._is_open = True
        metrics.STREAMS.labels(self._method.label).inc()

    def access(self) -> Access | None:
        return self._access if self._method.is_pod_stream else super().access()

    async def handle(self, caller: Caller) -> None:
        work = self._handler(self._request, self._context, caller)
        if inspect.isasyncgen(work):
            if isinstance(self._request, WatchRequest) and self._request.revision:
                self.release_seat()  # a resumed watch may never send anything
            await self._send(work)
        else:
            self.response_started(SWITCHING)
            await work
        self._is_finished = True

    async def _send(self, responses: Any) -> None:
        is_first = True
        async with aclosing(responses):
            async for response in responses:
                if is_first:
                    is_first = False
                    self.response_started(OK)
                await self._context.write(response)
        if is_first:
            self.response_started(OK)

    def audit_response(self, _response: Any) -> None:
        self.audit_end()

    def error_of(self, failure: BaseException) -> ApiError | None:
        if isinstance(failure, grpc.aio.BaseError | asyncio.InvalidStateError):
            return None
        return super().error_of(failure)

    def count_end(self, outcome: Any, _seconds: float) -> None:
        label = self._method.label
        if self._is_open:
            metrics.STREAMS.labels(label).dec()
        metrics.REQUESTS.labels("grpc", label, "OK" if self._is_finished else _code_of(outcome)).inc()


def _code_of(outcome: Any) -> str:
    if outcome is None:
        return "Cancelled"
    return outcome.reason if isinstance(outcome, ApiError) else "OK"
