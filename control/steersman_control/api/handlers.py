"""The handlers of the object service. Each has the form `(request, caller) -> response`.

gRPC, REST and the controllers inside a member all come here, so every rule holds for all of them. A refusal is an
`ApiError`. Writes need the leader. Other members refuse them with ServiceUnavailable, so the gRPC and REST servers
forward them (`grpc.forwarding`).
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from steersman.errors import ApiError, bad_request
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api import features
from steersman_control.api.audit.batches import audited_batch
from steersman_control.api.cluster.component_status import ComponentStatuses
from steersman_control.api.context import ApiContext, mode_of
from steersman_control.api.messages import BATCH_LIMIT, uid_of
from steersman_control.api.reads.guard import guarded, guarded_stream
from steersman_control.api.reads.hostdata import survey_data
from steersman_control.api.reads.objects import ObjectReader, check_namespace, unknown_subresource, virtual_of
from steersman_control.api.reads.problems import list_records
from steersman_control.api.reads.watches import WatchReader
from steersman_control.api.selection import Selection
from steersman_control.api.simulations import Settings, Simulations
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.apply import ServerSideApply
from steersman_control.api.writes.atomic import AtomicWrites
from steersman_control.api.writes.binding import Binding
from steersman_control.api.writes.deletion import Deletion
from steersman_control.api.writes.deletion_targets import check_collection, resource_to_delete
from steersman_control.api.writes.engine import Engine, Outcome, Write
from steersman_control.api.writes.eviction import Eviction
from steersman_control.api.writes.manifests import Apply, Create, Update
from steersman_control.api.writes.parameters import DEFAULT_NAMESPACE, MAX_INT64, PROPAGATION, posted_to, revision_of
from steersman_control.api.writes.patches import Patch
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry, Resource
from steersman_control.registry.kinds.core import BINDINGS
from steersman_control.registry.kinds.events import COMPONENT_STATUSES
from steersman_control.watchdog.timeslice import TimeSlice

if TYPE_CHECKING:
    from steersman_control.api.reads.reasons import ReasonReader
    from steersman_control.api.writes import undo_writer
    from steersman_control.transport.duplex import OpenStream

CHUNK = 200  # how many deletions of a collection are committed together


class _TypeMeta(msgspec.Struct, gc=False):
    apiVersion: str = ""  # noqa: N815 - the JSON field name
    kind: str = ""


_type_meta = msgspec.json.Decoder(_TypeMeta)


class Handlers:
    """The object service of one member.

    Args:
        open_stream: opens a stream to a node's agent, or None if agents are not reachable.
        trusted_policies: see `PythonPolicies`.
        on_warning: is told a description of the request, and the text, for each warning that a client is sent.
    """

    def __init__(
        self,
        context: ApiContext,
        simulation_settings: Settings | None = None,
        *,
        open_stream: OpenStream | None = None,
        on_warning: Callable[[str, str], None] | None = None,
        trusted_policies: bool = False,
    ) -> None:
        self.context = context
        self.reads = ObjectReader(context)
        self.watching = WatchReader(context, self.reads)
        self._open_stream = open_stream
        self.on_warning = on_warning
        self._reason_reader: ReasonReader | None = None
        self.simulations = Simulations(
            context,
            simulation_settings or Settings(context.admission, context.network, context.root_ca),
            trusted_policies=trusted_policies,
        )
        self._allocator = Allocator(context)
        self._engine = Engine(context)
        context.virtuals.setdefault(COMPONENT_STATUSES.prefix, ComponentStatuses(context))

    # --- reads ---

    async def get(self, request: pb.GetRequest, caller: Caller) -> pb.ObjectResponse:
        """Read one object."""
        return await guarded(self.reads.get(request, caller))

    async def list(self, request: pb.ListRequest, caller: Caller) -> pb.ListResponse:
        """Read many objects of one kind at one revision."""
        return await guarded(self.reads.list(request, caller))

    def watch(self, request: pb.WatchRequest, caller: Caller) -> AsyncGenerator[pb.WatchResponse, None]:
        """Watch the objects of one kind."""
        return guarded_stream(self.watching.watch(request, caller))

    async def kinds(self, request: pb.KindsRequest, caller: Caller) -> pb.KindsResponse:
        """List the kinds that are served."""
        return await guarded(self.reads.kinds(request, caller))

    async def schema(self, request: pb.SchemaRequest, caller: Caller) -> pb.SchemaResponse:
        """Return a kind's schema."""
        return await guarded(self.reads.schema(request, caller))

    async def history(self, request: pb.HistoryRequest, caller: Caller) -> pb.HistoryResponse:
        """Return the change history of one object."""
        return await guarded(self.reads.history.history(request, caller))

    async def moment(self, request: pb.MomentRequest, caller: Caller) -> pb.MomentResponse:
        """Return the newest revision at a point in time."""
        return await guarded(self.reads.history.moment(request, caller))

    async def why(self, request: pb.WhyRequest, caller: Caller) -> pb.WhyResponse:
        """Explain an object's state."""
        return await guarded((await self._reasons()).why(request, caller))

    async def changes(self, request: pb.ChangesRequest, caller: Caller, at: str = "") -> pb.ChangesResponse:
        """List the recent changes that users made, up to the point in time `at`."""
        return await guarded((await self._reasons()).changes(request, caller, at))

    async def problems(self, request: pb.ProblemsRequest, caller: Caller) -> pb.ProblemsResponse:
        """List the records of problems."""
        return await guarded(list_records(self.context, self.reads.history, request, caller))

    async def trace(self, request: pb.TraceRequest, caller: Caller) -> pb.TraceResponse:
        """Return the effects of a change."""
        return await guarded((await self._reasons()).trace(request, caller))

    async def kept_logs(self, request: pb.KeptLogsRequest, caller: Caller) -> pb.KeptLogsResponse:
        """Find the deleted pods whose logs the nodes keep."""
        pods = await guarded((await self._reasons()).kept_logs.find(request, caller))
        return pb.KeptLogsResponse(json=msgspec.json.encode(pods))

    async def read_kept_log(self, request: pb.ReadKeptLogRequest, caller: Caller) -> pb.ReadKeptLogResponse:
        """Read a log of a deleted pod."""
        return pb.ReadKeptLogResponse(data=await guarded((await self._reasons()).kept_logs.read(request, caller)))

    async def survey_data(self, request: pb.SurveyDataRequest, caller: Caller) -> pb.SurveyDataResponse:
        """Ask the nodes for the data that a Compose project has outside the cluster."""
        return await guarded(survey_data(self.context, self._open_stream, request, caller))

    async def check_proxies(self, request: pb.CheckProxiesRequest, caller: Caller) -> pb.CheckProxiesResponse:
        """Ask the nodes whether their proxies serve a host of an Ingress."""
        await features.load(f"{__package__}.reads.proxies")
        from steersman_control.api.reads.proxies import check_proxies  # noqa: PLC0415 - loaded above

        return await guarded(check_proxies(self.context, self._open_stream, request, caller))

    async def health(self, namespace: str, at: str, caller: Caller) -> dict[str, Any]:
        """Judge the objects that the caller may list, for the dashboard."""
        return await guarded((await self._reasons()).health(namespace, at, caller))

    async def _reasons(self) -> ReasonReader:
        """Return the reader behind why, changes, trace and undo. The first call loads their rules."""
        await features.load(f"{__package__}.writes.undoing")
        if self._reason_reader is None:
            from steersman_control.api.reads.reasons import ReasonReader  # noqa: PLC0415 - loaded above

            self._reason_reader = ReasonReader(self.context, self.reads.history, self._open_stream)
        return self._reason_reader

    # --- writes ---

    async def create(self, request: pb.CreateRequest, caller: Caller) -> pb.WriteResponse:
        """Create an object, or post to a subresource (such as binding or eviction) or a virtual resource."""
        resource = self._named_resource(request)
        if resource is None or resource.virtual or request.subresource:
            response = await self._act_on_subresource(request, caller, resource)
            if response is not None:
                return response
        return await self._engine.execute(self._create(request, caller, resource))

    def create_stored(
        self, data: bytes, resource: Resource, namespace: str, options: pb.WriteOptions, caller: Caller
    ) -> Awaitable[pb.WriteResponse]:
        """Create an object of a known, stored kind. This is a faster form of `create`.

        It takes no request message, which would cost as much as parsing the document. The response's object holds only
        the document.
        """
        create = Create(self.context, self._allocator, data, namespace, options, caller, resource)
        create.bare = True
        return self._engine.execute(create)

    async def create_together(self, requests: Sequence[pb.CreateRequest], caller: Caller) -> None:
        """Atomically create or bind several distinct objects. Raises the first ApiError."""
        writes = [self._create(request, caller, self._named_resource(request)) for request in requests]
        await self._engine.execute(AtomicWrites(writes))

    async def update(self, request: pb.UpdateRequest, caller: Caller) -> pb.WriteResponse:
        """Replace an object, its status or its scale."""
        return await self._engine.execute(Update(self.context, self._allocator, request, caller))

    async def apply(self, request: pb.ApplyRequest, caller: Caller) -> pb.WriteResponse:
        """Merge a manifest."""
        return await self._engine.execute(self._apply(request, caller))

    async def patch(self, request: pb.PatchRequest, caller: Caller) -> pb.WriteResponse:
        """Change parts of an object."""
        return await self._engine.execute(Patch(self.context, self._allocator, request, caller))

    async def delete(self, request: pb.DeleteRequest, caller: Caller) -> pb.WriteResponse:
        """Delete an object, or mark it as being deleted."""
        return await self._engine.execute(Deletion(self.context, self._allocator, request, caller))

    async def delete_collection(self, request: pb.DeleteCollectionRequest, caller: Caller) -> pb.ListResponse:
        """Delete the objects that a list finds; return them. Objects that vanish meanwhile are skipped."""
        listing = request.list
        resource = resource_to_delete(self.context, listing.type, "list.type")
        selection = Selection(resource, listing.label_selector, listing.field_selector)
        self.context.require(caller, "deletecollection", resource, listing.namespace, selection=selection)
        check_collection(self.context, request, resource, selection)
        if listing.revision or listing.at:  # the reply would show objects of the past
            self.context.require(caller, "list", resource, listing.namespace, selection=selection)
        if "deletecollection" not in resource.verbs:
            raise ApiError(
                "MethodNotAllowed", f"{resource.qualified} do not support deletecollection: delete them by name"
            )
        response, kvs = await guarded(self.reads.listed(listing, caller, "deletecollection"))
        for start in range(0, len(kvs), CHUNK):
            deletions = []
            for kv in kvs[start : start + CHUNK]:
                delete_request = pb.DeleteRequest()
                delete_request.CopyFrom(request.delete)
                delete_request.type.CopyFrom(listing.type)
                delete_request.namespace, _, delete_request.name = kv.key.removeprefix(resource.prefix).rpartition("/")
                if not delete_request.preconditions.uid:
                    # never delete an object that was recreated under the same name
                    delete_request.preconditions.uid = uid_of(kv.value)
                deletions.append(Deletion(self.context, self._allocator, delete_request, caller, authorized=True))
            for outcome in await self._engine.execute_all(deletions):
                if isinstance(outcome, ApiError) and outcome.reason not in ("NotFound", "Conflict"):
                    raise outcome
        return response

    async def undo(
        self,
        request: pb.UndoRequest,
        caller: Caller,
        write: undo_writer.Write | None = None,
        timeout_s: float | None = None,
    ) -> pb.UndoResponse:
        """Undo a change. `write` forwards writes to the leader. Without it, this member writes them itself."""
        reasons = await self._reasons()
        from steersman_control.api.writes.undoing import UndoCall  # noqa: PLC0415 - loaded by `_reasons`

        audited = partial(audited_batch, write or partial(self.batch, caller=caller), caller, self.context.registry)
        call = UndoCall(self.context, reasons, self.simulations, caller)
        return pb.UndoResponse(json=(await call.run(request, audited, timeout_s or DEFAULT_TIMEOUT_S)).encode())

    async def batch(self, request: pb.BatchRequest, caller: Caller) -> pb.BatchResponse:
        """Carry out many independent writes; each has its own outcome."""
        if len(request.writes) > BATCH_LIMIT:
            raise bad_request(f"a batch may contain at most {BATCH_LIMIT} writes, not {len(request.writes)}")
        outcomes: dict[int, Outcome] = {}
        writes: list[Write] = []
        positions: list[int] = []
        time_slice = TimeSlice(self.context.clock)
        for position, write in enumerate(request.writes):
            await time_slice.yield_if_due()
            try:
                writes.append(self._write(write, caller))
                positions.append(position)
            except ApiError as error:
                outcomes[position] = error
        for position, planned, result in zip(positions, writes, await self._engine.execute_all(writes), strict=True):
            outcomes[position] = result if isinstance(result, ApiError) else planned.reply(result)
        response = pb.BatchResponse()
        for position in range(len(request.writes)):
            await time_slice.yield_if_due()
            outcome = outcomes[position]
            if isinstance(outcome, ApiError):
                response.results.add(error=outcome.to_proto())
            else:
                response.results.add(response=outcome)
        return response

    # --- responses that are computed, not stored (see `virtual`) ---

    async def _act_on_subresource(
        self, request: pb.CreateRequest, caller: Caller, resource: Resource | None
    ) -> pb.WriteResponse | None:
        """Handle a post to a virtual resource or an action subresource. Return None for any other request."""
        context = self.context
        if resource is None and context.virtuals and not request.subresource:
            resource = _virtual_kind(context.registry, request.object.json)
        if resource is None:
            return None
        if request.subresource:
            action = context.actions.get((resource.qualified, request.subresource))
            if action is None:
                return None
            check_namespace(resource, request.namespace)
            context.require(caller, "create", resource, request.namespace, request.name, request.subresource)
            body, warnings = registry.parse(request.object.json, mode_of(request.options))
            context.require_own(caller, resource, request.namespace, request.name, request.subresource, body)
            result = await action.act(resource, request.namespace, request.name, body, caller, request.options)
            return _created_response(result, warnings)
        if not resource.virtual or resource is BINDINGS:
            return None
        namespace = request.namespace or (DEFAULT_NAMESPACE if resource.namespaced else "")
        context.require(caller, "create", resource, namespace)
        body, warnings = resource.decode(request.object.json, mode_of(request.options))
        resource.set_namespace(body, namespace)
        return _created_response(
            await virtual_of(context, resource).create(body, namespace, caller, request.options), warnings
        )

    # --- from requests to writes ---

    def _write(self, write: pb.BatchRequest.Write, caller: Caller) -> Write:
        match write.WhichOneof("write"):
            case "create":
                return self._create(write.create, caller, self._named_resource(write.create))
            case "update":
                return Update(self.context, self._allocator, write.update, caller)
            case "patch":
                return Patch(self.context, self._allocator, write.patch, caller)
            case "delete":
                return Deletion(self.context, self._allocator, write.delete, caller)
            case "apply":
                return self._apply(write.apply, caller)
        raise bad_request("the batch contains an empty write")

    def _apply(self, request: pb.ApplyRequest, caller: Caller) -> Write:
        apply = ServerSideApply if request.server_side else Apply
        return apply(self.context, self._allocator, request, caller)

    def _named_resource(self, request: pb.CreateRequest) -> Resource | None:
        """Return the resource in the request's `type`, or None if only the document names it. Raises ApiError NotFound."""
        return self.context.resource(request.type) if request.HasField("type") else None

    def _create(self, request: pb.CreateRequest, caller: Caller, resource: Resource | None) -> Write:
        match request.subresource:
            case "" if resource is BINDINGS or (resource is None and self._is_binding(request)):
                return Binding(self.context, self._allocator, request, caller, BINDINGS)
            case "":
                data, namespace = request.object.json, request.namespace
                return Create(self.context, self._allocator, data, namespace, request.options, caller, resource)
            case "binding":
                return Binding(self.context, self._allocator, request, caller)
            case "eviction":
                return self._eviction(request, caller)
        pods: Resource = self.context.registry.find(kind="Pod")
        raise unknown_subresource(pods, request.name, request.subresource)

    def _is_binding(self, request: pb.CreateRequest) -> bool:
        """Return whether a document that was sent without a resource name is a Binding."""
        return (
            b'"Binding"' in request.object.json
            and _virtual_kind(self.context.registry, request.object.json) is BINDINGS
        )

    def _eviction(self, request: pb.CreateRequest, caller: Caller) -> Write:
        """Build the write for an Eviction: a deletion of the pod, if its disruption budget allows."""
        document, _ = registry.parse(request.object.json)
        metadata, options = _mapping(document, "metadata"), _mapping(document, "deleteOptions")
        preconditions = _mapping(options, "preconditions")
        namespace, name = posted_to(request, metadata)
        pods = self.context.registry.find(kind="Pod")
        self.context.require(caller, "create", pods, namespace, name, "eviction")
        deletion = pb.DeleteRequest(
            type=pb.Type(kind="Pod", api_version="v1"),
            namespace=namespace,
            name=name,
            propagation=PROPAGATION.get(str(options.get("propagationPolicy"))) or pb.DeleteRequest.BACKGROUND,
            options=request.options,
        )
        dry_run = options.get("dryRun") or []
        if dry_run not in ([], ["All"]):
            raise bad_request('deleteOptions.dryRun: supported values: "All"')
        deletion.options.dry_run |= bool(dry_run)
        grace = options.get("gracePeriodSeconds")
        if grace is not None:
            if type(grace) is not int or abs(grace) > MAX_INT64:
                raise bad_request("deleteOptions.gracePeriodSeconds must be a 64-bit integer")
            deletion.grace_period_seconds = grace
        deletion.preconditions.uid = str(preconditions.get("uid") or "")
        resource_version = str(preconditions.get("resourceVersion") or "0")
        deletion.preconditions.revision = revision_of(resource_version, "deleteOptions.preconditions.resourceVersion")
        return Eviction(self.context, self._allocator, deletion, caller, document)


def _virtual_kind(kinds: Registry, data: bytes) -> Resource | None:
    """Return the virtual kind that a document declares, or None if the kind is not virtual, or cannot be read."""
    try:
        type_meta = _type_meta.decode(data)
        resource: Resource = kinds.find(api_version=type_meta.apiVersion, kind=type_meta.kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, ApiError):
        return None  # planning reports its own error
    return resource if resource.virtual else None


def _created_response(document: dict[str, Any], warnings: list[str]) -> pb.WriteResponse:
    metadata = _mapping(document, "metadata")
    message = pb.Object(
        api_version=str(document.get("apiVersion", "")),
        kind=str(document.get("kind", "")),
        namespace=metadata.get("namespace", ""),
        name=metadata.get("name", ""),
        json=msgspec.json.encode(document),
    )
    return pb.WriteResponse(object=message, outcome=pb.WriteResponse.CREATED, warnings=warnings)


def _mapping(document: dict[str, Any], name: str) -> dict[str, Any]:
    value = document.get(name)
    return value if isinstance(value, dict) else {}
