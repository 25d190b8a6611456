"""Translates POST, PUT, PATCH and DELETE into the same request messages that gRPC delivers.

The leader carries writes out; a member that does not lead forwards them (`forwarding`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any

import msgspec
from google.protobuf.message import Message

from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.api.reads.objects import Listing
from steersman_control.api.requestinfo import Target
from steersman_control.api.rest import bodies, responses
from steersman_control.api.rest.helmsessions import HelmSessions, is_helm, is_record
from steersman_control.api.rest.kubectlsessions import KubectlSessions
from steersman_control.api.rest.negotiation import WHOLE, Representation, not_acceptable
from steersman_control.api.rest.query import Query, flag, list_options, number, propagation, timeout, write_options
from steersman_control.api.rest.reads import ReadHandlers, joined, selection_of
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.writes import replies
from steersman_control.api.writes.parameters import MAX_INT64, revision_of
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.core import BINDINGS


class WriteHandlers:
    """Serves create, update, patch and delete requests."""

    def __init__(self, handlers: Handlers, link: LeaderClient, reads: ReadHandlers) -> None:
        self._handlers = handlers
        self._link = link
        self._reads = reads
        self._sessions = KubectlSessions()
        self._helm = HelmSessions()
        self._clock = handlers.context.clock

    async def create(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """Create an object, or act through a subresource."""
        options = self._options(request, target, query, "CreateOptions")
        if representation.kind is not WHOLE and target.resource.virtual:
            raise not_acceptable()  # reviews have no metadata of their own
        data = await bodies.read_object(request)
        # A release record always starts a new operation, even while another is in progress.
        if is_helm(_agent(request)) and is_record(data):
            options = write_options(query, _agent(request), "CreateOptions")
        resource, handlers = target.resource, self._handlers

        def message() -> pb.CreateRequest:
            return pb.CreateRequest(
                object=pb.Object(json=data),
                options=options,
                namespace=target.namespace,
                subresource=target.subresource,
                name=target.name,
                type=type_of(target),
            )

        if not resource.virtual and not target.subresource:

            def create(_request: Any, caller: Caller) -> Awaitable[pb.WriteResponse]:
                return handlers.create_stored(data, resource, target.namespace, options, caller)

            response = await self._call_leader("Create", message, target, query, create)
        elif resource.virtual and resource is not BINDINGS:
            response = await handlers.create(message(), target.caller)
        else:
            response = await self._call_leader("Create", message(), target, query, handlers.create)
        self._track_session(request, target, query, response)
        if replies.is_status(resource, target.subresource, response):
            return _with_warnings(
                responses.of_status(request, query, _success(), representation, 201), response.warnings
            )
        return self._answer(request, target, query, representation, response, 201)

    async def update(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """Replace an object, or a subresource of it."""
        message = pb.UpdateRequest(
            object=pb.Object(
                json=await bodies.read_object(request),
                api_version=target.resource.api_version,
                kind=target.resource.kind,
            ),
            options=self._options(request, target, query, "UpdateOptions"),
            subresource=target.subresource,
            type=type_of(target),
            namespace=target.namespace,
            name=target.name,
        )
        response = await self._call_leader("Update", message, target, query, self._handlers.update)
        self._track_session(request, target, query, response)
        return self._answer(request, target, query, representation, response, _status(response))

    async def patch(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """Change parts of an object, or apply a manifest."""
        options = self._options(request, target, query, "PatchOptions")
        strict = options.field_validation == pb.WriteOptions.STRICT
        message = pb.PatchRequest(
            type=type_of(target),
            namespace=target.namespace,
            name=target.name,
            format=bodies.patch_format(request),
            patch=await bodies.read_patch(request, strict=strict),
            subresource=target.subresource,
            options=options,
            force=bool(flag(query, "force")),
        )
        response = await self._call_leader("Patch", message, target, query, self._handlers.patch)
        self._track_session(request, target, query, response)
        return self._answer(request, target, query, representation, response, _status(response))

    async def delete(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """Delete an object, or mark it as being deleted."""
        delete_options = await self._delete_options(request, query)
        message = self._delete_request(request, target, query, delete_options)
        message.type.CopyFrom(type_of(target))
        message.namespace, message.name = target.namespace, target.name
        if target.subresource:
            raise ApiError("MethodNotAllowed", "the server does not allow this method on the requested resource")
        response = await self._call_leader("Delete", message, target, query, self._handlers.delete)
        if not message.options.dry_run:
            self._track_session(request, target, query, response)
        if replies.is_status(target.resource, "", response):
            details: dict[str, Any] = {"name": target.name, "kind": target.resource.plural}
            if target.resource.group:
                details["group"] = target.resource.group
            details["uid"] = response.object.uid
            status = _success(details, str(response.object.revision))
            return _with_warnings(responses.of_status(request, query, status, representation), response.warnings)
        # A pending deletion returns 202 only if the client set the deprecated `orphanDependents: false`.
        waits = response.outcome == pb.WriteResponse.DELETING and delete_options.orphanDependents is False
        return self._answer(request, target, query, representation, response, 202 if waits else 200)

    async def delete_collection(
        self, request: Request, target: Target, query: Query, representation: Representation
    ) -> Response:
        """Delete the objects that match the list options."""
        options = list_options(query)
        selection = selection_of(target, options)  # rejects malformed selectors
        message = pb.DeleteCollectionRequest(
            list=pb.ListRequest(
                type=type_of(target),
                namespace=target.namespace,
                label_selector=options.labels,
                field_selector=options.fields,
                limit=options.limit,
                continue_token=options.continue_token,
            ),
            delete=self._delete_request(request, target, query, await self._delete_options(request, query)),
        )
        deleted = await self._call_leader("DeleteCollection", message, target, query, self._handlers.delete_collection)
        listing = Listing((), deleted.revision, deleted.continue_token, deleted.remaining)
        resource = target.resource
        values = [bytes(value) for value in msgspec.json.decode(deleted.items or b"[]", type=list[msgspec.Raw])]
        if resource.serializer is not None:
            values = [resource.serializer.item(value) for value in values]
        body = joined(f"{resource.kind}List", resource.api_version, listing, values)
        warnings = selection.warnings()
        return responses.of_bytes(request, query, body, representation, warnings=warnings)

    def _call_leader(
        self,
        method: str,
        message: Message | Callable[[], Message],
        target: Target,
        query: Query,
        local: Callable[[Any, Caller], Awaitable[Any]],
    ) -> Awaitable[Any]:
        return self._link.call("Objects", method, message, target.caller, local, timeout(query))

    def _track_session(self, request: Request, target: Target, query: Query, response: pb.WriteResponse) -> None:
        self._sessions.note(request.headers, target.caller, response, dry_run="dryRun" in query)
        if is_helm(_agent(request)) and "dryRun" not in query:
            self._helm.note(target.caller.user, response, self._clock.monotonic())

    def _options(self, request: Request, target: Target, query: Query, kind: str) -> pb.WriteOptions:
        """Return a write's options with its session's cause. Do not modify the result. Raises ApiError 422."""
        agent = _agent(request)
        options = write_options(query, agent, kind)
        if is_helm(agent):
            return self._helm.joined(target.caller.user, target.namespace, options, self._clock.monotonic())
        return self._sessions.joined(request.headers, target.caller, options)

    def _answer(
        self,
        request: Request,
        target: Target,
        query: Query,
        representation: Representation,
        response: pb.WriteResponse,
        status: int,
    ) -> Response:
        value = response.object.json
        if target.subresource != "token":  # a TokenRequest is not a kind of the registry
            resource = registry.SCALES if target.subresource == "scale" else target.resource
            value = self._reads.represent_one(resource, value, representation, query)
        return responses.of_bytes(request, query, value, representation, status=status, warnings=response.warnings)

    async def _delete_options(self, request: Request, query: Query) -> _DeleteOptions:
        """Return the options from the body if there is one, otherwise from the query. Raises ApiError."""
        body = await bodies.read_object(request)
        if body:
            return _delete_options(body)
        return _DeleteOptions(
            gracePeriodSeconds=number(query, "gracePeriodSeconds"),
            orphanDependents=flag(query, "orphanDependents"),
            propagationPolicy=query.get("propagationPolicy"),
        )

    def _delete_request(
        self, request: Request, target: Target, query: Query, delete_options: _DeleteOptions
    ) -> pb.DeleteRequest:
        message = pb.DeleteRequest(
            propagation=propagation(delete_options.propagationPolicy or "", delete_options.orphanDependents),
            options=self._options(request, target, query, "DeleteOptions"),
        )
        if delete_options.dryRun:
            message.options.dry_run = write_options({"dryRun": delete_options.dryRun[0]}, "", "DeleteOptions").dry_run
        if delete_options.gracePeriodSeconds is not None:
            if abs(delete_options.gracePeriodSeconds) > MAX_INT64:
                raise bad_request(f"gracePeriodSeconds is too large: {delete_options.gracePeriodSeconds}")
            message.grace_period_seconds = delete_options.gracePeriodSeconds
        if delete_options.preconditions is not None:
            message.preconditions.uid = delete_options.preconditions.uid or ""
            revision = delete_options.preconditions.resourceVersion or "0"
            message.preconditions.revision = revision_of(revision, "preconditions.resourceVersion")
        return message


class _Preconditions(msgspec.Struct):
    uid: str | None = None
    resourceVersion: str | None = None  # noqa: N815 - the JSON field name


class _DeleteOptions(msgspec.Struct):
    """meta/v1 DeleteOptions."""

    gracePeriodSeconds: int | None = None  # noqa: N815
    orphanDependents: bool | None = None  # noqa: N815
    propagationPolicy: str | None = None  # noqa: N815
    preconditions: _Preconditions | None = None
    dryRun: list[str] | None = None  # noqa: N815
    kind: str | None = None


def _delete_options(body: bytes) -> _DeleteOptions:
    try:
        options: _DeleteOptions = msgspec.json.decode(body, type=_DeleteOptions | None) or _DeleteOptions()
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise bad_request(f"the body is not a DeleteOptions: {error}") from None
    if options.kind not in ("DeleteOptions", "", None):
        raise bad_request(f"the body is a {options.kind}, but a delete request expects DeleteOptions")
    return options


def type_of(target: Target) -> pb.Type:
    """Return the type of a request's target. The message is shared, so do not modify it."""
    return _type(target.resource.api_version, target.resource.kind)


@lru_cache(maxsize=256)
def _type(api_version: str, kind: str) -> pb.Type:
    return pb.Type(api_version=api_version, kind=kind)


def _agent(request: Request) -> str:
    return request.headers.get("User-Agent", "")


def _status(response: pb.WriteResponse) -> int:
    return 201 if response.outcome == pb.WriteResponse.CREATED else 200


def _success(details: dict[str, Any] | None = None, revision: str = "") -> dict[str, Any]:
    """Build a Success Status. For a deletion, `details` and `revision` describe the deleted object."""
    status: dict[str, Any] = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    if revision:
        status["metadata"]["resourceVersion"] = revision
    if details:
        status["details"] = details
    else:
        status["code"] = 201
    return status


def _with_warnings(response: Response, warnings: Any) -> Response:
    responses.add_warnings(response.headers, warnings)
    return response
