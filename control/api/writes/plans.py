"""Create, update, apply and patch, as plans (see `engine`).

All of them end in one of two ways: `Change.created` for an object that is not there, `Change.changed` for one that is.
The steps are the same for both: admission, the registry's preparation (system fields, validation), allocation,
encoding. A change that changes nothing is not written and returns UNCHANGED; a change that takes the last finalizer
from an object that is being deleted removes it.

Conflicts: a request that names a resourceVersion is refused when that is not the current one; any other request is
planned again on the newer state, so that concurrent patches of different fields all succeed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import msgspec

from control import admission, registry
from control.admission import serviceaccount
from control.api import conversion
from control.api.audit import annotate
from control.api.context import ApiContext, DynamicAdmission, cause_of, mode_of
from control.api.messages import describe, object_of, object_of_kv, uid_of, without_revision
from control.api.reads.objects import unknown_subresource
from control.api.writes import builtin_definitions
from control.api.writes.allocation import ALLOCATING_RESOURCES, NOTHING, Allocation, Allocator
from control.api.writes.engine import Keys, Op, Plan, Write
from control.api.writes.managed_fields import ManagedFields
from control.api.writes.parameters import UNNAMED, named_in
from control.api.writes.quota import QuotaAccounting, order_keys
from control.identity import Caller
from control.registry import Resource, codec, managedfields, unsupported
from control.registry.kinds.core import NAMESPACES
from control.registry.managedfields import Entry, same_but_time
from control.registry.strategy import STALE
from control.store.interface import Check, Committed, Delete, KeyValue, Put
from steersman.errors import ApiError, already_exists, bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb

Document = dict[str, Any]

CREATED, CHANGED, UNCHANGED, DELETED = (
    pb.WriteResponse.CREATED,
    pb.WriteResponse.CHANGED,
    pb.WriteResponse.UNCHANGED,
    pb.WriteResponse.DELETED,
)


class Change(Write):
    """What creating and changing have in common.

    Attributes:
        bare: the answer may hold the document alone, without the message fields that repeat parts of it, which the
            caller will not read.
    """

    bare = False

    def __init__(self, context: ApiContext, allocator: Allocator, options: pb.WriteOptions, caller: Caller) -> None:
        self._context = context
        self._allocator = allocator
        self._options = options
        self._caller = caller
        self._mode = mode_of(options)
        self._cause = cause_of(options, caller)
        self._managed_fields = ManagedFields(context, options, caller)
        self._dry_run = options.dry_run
        self._quota = QuotaAccounting(context)
        self._answers: dict[bytes, Any] = {}  # of webhooks, kept for when this write is planned again

    # --- the two outcomes ---

    async def created(
        self, resource: Resource, document: Document, warnings: list[str], entries: list[Entry] | None = None
    ) -> Plan:
        """Plan the creation of an object that was decoded and placed; `entries`: its managedFields, where they are
        not a plain creation's.
        """
        context = self._context
        is_pod = resource.qualified == "pods"
        named = bool(document["metadata"].get("name")) and not is_pod  # a pod's volume gets a name, too
        facts = context.now(self._caller.request_id, named=named)
        if entries is None:
            entries = self._managed_fields.created(resource, document, facts.timestamp)
        namespace = document["metadata"].get("namespace", "") if resource.namespaced else ""
        place, checks = self._namespace(resource, namespace)
        view = context.admission_view(place, await self._account(document) if is_pod else None)
        request = admission.Request(
            admission.CREATE,
            resource,
            document,
            caller=self._caller,
            dry_run=self._dry_run,
            suffix=facts.suffix,
            warnings=warnings,
        )
        admission.admit(request, view)
        webhooks = context.webhooks_for(resource)
        if webhooks is not None:
            document, entries = await self._mutate(webhooks, request, view, entries)
        context.require_grant(self._caller, resource, document, None)
        holds = resource.qualified in ALLOCATING_RESOURCES
        if holds:
            self._allocator.check_requested(resource, document)
        warnings += registry.prepare_create(resource, document, facts)
        _validate(request, view)
        if webhooks is not None:
            await webhooks.validate(request, view, self._answers)
        if not self._dry_run:
            warnings += unsupported.without_controller(resource)
        if entries:
            document["metadata"]["managedFields"] = entries
        name = document["metadata"]["name"]
        key = resource.key(namespace, name)
        existing = await context.store.get(key)
        if existing is not None:
            if self._caller.request_id and uid_of(existing.value) == self._caller.request_id:
                shown = await self._shown(resource, existing)
                return self._plan(resource, (), CREATED, warnings, shown)  # this very request, repeated
            raise _taken(resource, name, existing)
        allocation = await self._allocator.on_create(resource, document, dry_run=self._dry_run) if holds else NOTHING
        try:
            charges = self._quota.ops(resource, None, document, dry_run=self._dry_run)
            encoded = await conversion.to_stored(resource, document)
        except ApiError:
            self._allocator.release(allocation)
            raise
        put = Put(key, encoded.value, encoded.splice, expect=0)
        return self._plan(
            resource,
            (put, *checks, *allocation.ops, *charges),
            CREATED,
            warnings,
            allocation=allocation,
            shown=encoded.shown,
        )

    async def changed(
        self,
        resource: Resource,
        current: KeyValue,
        old: Document,
        document: Document,
        warnings: list[str],
        subresource: str = "",
        entries: list[Entry] | None = None,
    ) -> Plan:
        """Plan the change of the object `current` (decoded: `old`) to `document`; `entries`: its managedFields, where
        they are not a plain update's.
        """
        context = self._context
        facts = context.time()
        if not subresource and await builtin_definitions.is_replaceable(context.store, resource, old):
            old = builtin_definitions.without_stored_versions(old, document)
        if entries is None:
            entries = await self._managed_fields.updated(resource, old, document, subresource, facts.timestamp)
        view = context.admission_view(context.namespace_of(resource, old))
        request = admission.Request(
            admission.UPDATE,
            resource,
            document,
            old,
            subresource,
            self._caller,
            self._dry_run,
            warnings=warnings,
        )
        scaled = subresource == "scale"
        if scaled:  # admission sees Scales; what is stored is the whole object, with another number in it
            subresource = ""
            request.document, request.old = registry.to_scale(resource, document), registry.to_scale(resource, old)
        admission.admit(request, view)
        webhooks = context.webhooks_for(resource)
        if webhooks is not None and scaled:
            await webhooks.mutate(request, view, self._answers)
            document = registry.from_scale(resource, document, request.subject)
        elif webhooks is not None:
            document, entries = await self._mutate(webhooks, request, view, entries)
        context.require_grant(self._caller, resource, document, old, subresource)
        warnings += registry.prepare_update(resource, document, old, facts, subresource=subresource)
        if scaled:
            request.document = registry.to_scale(resource, document)
        _validate(request, view)
        if webhooks is not None:
            await webhooks.validate(request, view, self._answers)
        holds = not subresource and resource.qualified in ALLOCATING_RESOURCES
        allocation = await self._allocator.on_update(resource, old, document) if holds else NOTHING
        try:
            if _same(document, old, entries) and await conversion.is_stored(resource, document, current):
                return self._plan(
                    resource, (), UNCHANGED, warnings, await self._shown(resource, current), allocation=allocation
                )
            if entries:
                document["metadata"]["managedFields"] = entries
            else:
                document["metadata"].pop("managedFields", None)
            finished = registry.should_delete_during_update(resource, document)
            charges = self._quota.ops(resource, old, None if finished else document, dry_run=self._dry_run)
            encoded = await conversion.to_stored(resource, document)
        except ApiError:
            self._allocator.release(allocation)
            raise
        if finished:
            remove = Delete(current.key, expect=current.mod_revision, value=encoded.value, splice=encoded.splice)
            ops: tuple[Op, ...] = (remove, *self._allocator.on_delete(resource, old), *charges)
            return self._plan(resource, ops, DELETED, warnings, allocation=allocation, shown=encoded.shown)
        put = Put(current.key, encoded.value, encoded.splice, expect=current.mod_revision)
        return self._plan(
            resource, (put, *allocation.ops, *charges), CHANGED, warnings, allocation=allocation, shown=encoded.shown
        )

    def _plan(
        self,
        resource: Resource,
        ops: tuple[Op, ...],
        outcome: pb.WriteResponse.Outcome.ValueType,
        warnings: list[str],
        present: KeyValue | None = None,
        *,
        allocation: Allocation = NOTHING,
        shown: conversion.Spliced | None = None,
    ) -> Plan:
        """`shown`: the document to return, if it differs from the stored one."""
        first = ops[0] if ops else None

        def answer(committed: Committed | None) -> pb.WriteResponse:
            if committed is not None and shown is None and isinstance(first, Put):
                response = pb.WriteResponse(outcome=outcome)
                response.warnings.extend(warnings)
                if self.bare:
                    response.object.json = committed.values[0]
                else:
                    describe(response.object, resource, first.key, committed.values[0], committed.revision)
                return response
            if present is not None:
                message = object_of_kv(resource, present)
            elif shown is not None and first is not None:
                revision = committed.revision if committed is not None else 0
                message = _preview(resource, msgspec.structs.replace(first, value=shown[0], splice=shown[1]), revision)
            else:
                message = _preview(resource, first, committed.revision if committed is not None else 0)
            return pb.WriteResponse(object=message, outcome=outcome, warnings=warnings)

        if not ops or self._dry_run:
            self._allocator.release(allocation)
            return Plan((), answer)
        if not allocation.reserved:
            return Plan(ops, answer, self._cause)
        return Plan(ops, answer, self._cause, partial(self._allocator.release, allocation))

    # --- the steps ---

    async def _mutate(
        self, webhooks: DynamicAdmission, request: admission.Request, view: admission.View, entries: list[Entry]
    ) -> tuple[Document, list[Entry]]:
        """The document as webhooks and policies leave it, and its managedFields: the fields belong to whoever made the
        request, unless a webhook changed managedFields itself. Source: Kubernetes'
        managedFieldsValidatingAdmissionController.
        """
        metadata = request.subject["metadata"]
        if entries:
            metadata["managedFields"] = entries
        await webhooks.mutate(request, view, self._answers)
        changed = request.subject
        if request.resource.namespaced and changed["metadata"].get("namespace") != metadata.get("namespace"):
            raise bad_request("the namespace of the provided object does not match the namespace sent on the request")
        return changed, managedfields.initial_entries(entries, changed["metadata"].get("managedFields", []))

    async def _account(self, document: Document) -> Document | None:
        """The ServiceAccount that a new pod runs as, where pods need one."""
        if not self._context.admission.service_accounts:
            return None
        metadata = document["metadata"]
        kv = await self._context.store.get(serviceaccount.key(metadata["namespace"], document["spec"]))
        return registry.decode_stored(kv.value) if kv is not None else None

    def _namespace(self, resource: Resource, name: str) -> tuple[Mapping[str, Any] | None, tuple[Op, ...]]:
        """The namespace, and the condition that it is still as admission saw it when the object is written."""
        found = self._context.namespace(name) if resource.namespaced else None
        if found is None:
            return None, ()  # admission refuses what needs one
        kv, document = found
        return document, (Check(kv.key, kv.mod_revision),)

    async def _shown(self, resource: Resource, kv: KeyValue) -> KeyValue:
        """A key's state in the resource's version."""
        return (await conversion.states(resource, (kv,)))[0]

    async def _present(self, resource: Resource, namespace: str, name: str) -> KeyValue:
        kv = await self._context.store.get(resource.key(namespace, name))
        if kv is None:
            raise not_found(resource.plural, name, group=resource.group)
        return kv

    def _keys(self, resource: Resource, namespace: str, name: str) -> Keys:
        return Keys((resource.key(namespace, name),), self._read_keys(resource, namespace))

    def _read_keys(self, resource: Resource, namespace: str) -> tuple[str, ...]:
        if not resource.namespaced:
            return ()
        return NAMESPACES.key("", namespace), *order_keys(resource, namespace)


def _validate(request: admission.Request, view: admission.View) -> None:
    """Validate the object as it will be stored, and add the audit annotations. Raises ApiError."""
    try:
        admission.validate(request, view)
    finally:
        for key, value in request.annotations.items():
            annotate(key, value)


def require_stored(resource: Resource) -> None:
    """Reject virtual resources.

    Raises ApiError MethodNotAllowed for a virtual resource: its requests are answered elsewhere, one at a time.
    """
    if resource.virtual:
        raise ApiError(
            "MethodNotAllowed",
            f"{resource.qualified} are not stored, so they cannot be created in a batch: send a separate request",
        )


def _taken(resource: Resource, name: str, existing: KeyValue) -> ApiError:
    """The error for a name that is taken, perhaps by an object that is being deleted."""
    error = already_exists(resource.plural, name, group=resource.group)
    if "deletionTimestamp" not in registry.decode_stored(existing.value)["metadata"]:
        return error
    message = f"object is being deleted: {error.message}"
    return ApiError(error.reason, message, group=error.group, kind=error.kind, name=error.name)


def _same(document: Document, old: Document, entries: list[Entry]) -> bool:
    """Whether a write would store what is stored, except for the times in managedFields."""
    if document.keys() != old.keys() or any(document[key] != old[key] for key in old if key != "metadata"):
        return False
    new_metadata, old_metadata = document["metadata"], old["metadata"]
    ignored = {"resourceVersion": "", "managedFields": None}
    if {**new_metadata, **ignored} != {**old_metadata, **ignored}:
        return False
    present = old_metadata.get("managedFields", [])
    return entries is present or same_but_time(entries, present)


def _preview(resource: Resource, op: Op | None, revision: int) -> pb.Object:
    """The object that a removal leaves behind, or that a dry run would have written."""
    assert isinstance(op, Put | Delete)
    assert op.value is not None
    # A dry-run update shows the revision it was planned on, a creation none, a removal its own.
    revision = revision or op.expect or 0
    digits = b"%d" % revision if revision else b""
    value = b"".join((op.value[: op.splice], digits, op.value[op.splice :]))
    return object_of(resource, op.key, value if revision else without_revision(value), revision)


class Create(Change):
    """Create the object of a request's document."""

    def __init__(
        self,
        context: ApiContext,
        allocator: Allocator,
        data: bytes,
        namespace: str,
        options: pb.WriteOptions,
        caller: Caller,
        resource: Resource | None,
    ) -> None:
        """`data`: the document; `resource`: the resource that the request names; None: take it from the document."""
        super().__init__(context, allocator, options, caller)
        self._data = data
        self._wanted = namespace
        self._resource = resource
        self._decoded: tuple[Resource, Document, list[str]] | None = None
        self._placed = ""
        self._allowed_in: str | None = None  # the namespace for which the request was already authorized
        self._generated = False

    def _decode(self) -> tuple[Resource, Document, list[str]]:
        data, resource, namespace = self._data, self._resource, self._wanted
        if resource is not None:
            # A caller that may not create there must not learn what is wrong with the body.
            if namespace or not resource.namespaced:
                self._context.require(self._caller, "create", resource, namespace)
                self._allowed_in = namespace if resource.namespaced else ""
            document, warnings = resource.decode(data, self._mode)
            resource.set_namespace(document, namespace)
        else:
            resource, document, warnings = self._context.registry.decode(data, self._mode)
            named = document["metadata"].get("namespace") or namespace or "default"
            resource.set_namespace(document, named if resource.namespaced else "")
        metadata = document["metadata"]
        if metadata.get("resourceVersion"):
            raise bad_request("resourceVersion should not be set on objects to be created")
        self._placed = metadata.get("namespace", "")
        self._generated = not metadata.get("name")
        require_stored(resource)
        return resource, document, warnings

    def keys(self) -> Keys:
        if self._decoded is None:
            self._decoded = self._decode()
        resource, document, _ = self._decoded
        if self._generated:
            return Keys((), self._read_keys(resource, self._placed))
        return self._keys(resource, self._placed, document["metadata"]["name"])

    async def plan(self) -> Plan:
        decoded, self._decoded = self._decoded, None
        resource, document, warnings = decoded or self._decode()
        if self._allowed_in != self._placed:
            self._context.require(self._caller, "create", resource, self._placed)
        if self._generated and self._caller.request_id:
            done = await self._done_before(resource)
            if done is not None:
                return self._plan(resource, (), CREATED, warnings, await self._shown(resource, done))
        try:
            return await self.created(resource, document, warnings)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            if not self._generated:
                return await self._in_place_of(resource, document["metadata"]["name"], error)
        # The random suffix was taken: another one. Twice in a row happens once in 10^14 names of one prefix.
        resource, document, warnings = self._decode()
        return await self.created(resource, document, warnings)

    async def _in_place_of(self, resource: Resource, name: str, taken: ApiError) -> Plan:
        """Replace the object that has the name, if it is one that gives way. Raises ApiError."""
        current = await self._context.store.get(resource.key(self._placed, name))
        if current is None:
            raise taken
        old = registry.decode_stored(current.value)
        if not await builtin_definitions.is_replaceable(self._context.store, resource, old):
            raise taken
        _, document, warnings = self._decode()
        document["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"]
        return await self.changed(resource, current, old, document, warnings)

    async def _done_before(self, resource: Resource) -> KeyValue | None:
        """The object that an earlier try of this very request created under a generated name."""
        index = await self._context.indexed(resource)
        for key in index.lookup(resource.prefix, "uid", self._caller.request_id) if index is not None else ():
            return await self._context.store.get(key)
        return None


class Update(Change):
    """Replace an object, or its status or scale."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.UpdateRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._versioned = False
        self._named: tuple[Resource, str, str] | None = None

    def _target(self) -> tuple[Resource, str, str]:
        """The resource, namespace and name that the request or the document names; for a Scale, the typed fields name
        the parent's kind.
        """
        if self._named is None and self._request.HasField("type"):
            resource = self._context.resource(self._request.type)
            if self._request.subresource not in ("", *resource.subresources):
                raise unknown_subresource(resource, self._request.name, self._request.subresource)
            self._named = resource, self._request.namespace, self._request.name
        if self._named is None:
            document = codec.identity(self._request.object.json)
            metadata = document.get("metadata")
            metadata = metadata if isinstance(metadata, dict) else {}
            if self._request.subresource == "scale":
                named = self._request.object
                resource = self._context.registry.find(api_version=named.api_version, kind=named.kind)
            else:
                kind, api_version = document.get("kind"), document.get("apiVersion")
                if not isinstance(kind, str) or not isinstance(api_version, str) or not kind or not api_version:
                    raise bad_request("the manifest must set apiVersion and kind")
                resource = self._context.registry.find(api_version=api_version, kind=kind)
            place = self._request.object.namespace
            namespace, name = named_in(resource, metadata, place, "an update requires metadata.name")
            if self._request.subresource not in ("", *resource.subresources):
                raise unknown_subresource(resource, name, self._request.subresource)
            self._named = resource, namespace, name
        require_stored(self._named[0])
        return self._named

    def keys(self) -> Keys:
        resource, namespace, name = self._target()
        return self._keys(resource, namespace, name)

    async def plan(self) -> Plan:
        resource, namespace, name = self._target()
        subresource = self._request.subresource
        self._context.require(self._caller, "update", resource, namespace, name, subresource)
        current = await self._context.store.get(resource.key(namespace, name))
        if current is None and (subresource or not resource.create_on_update):
            raise not_found(resource.plural, name, group=resource.group)
        if current is None:
            self._context.require(self._caller, "create", resource, namespace)
            document, warnings = resource.decode(self._request.object.json, self._mode)
            resource.set_namespace(document, namespace)
            _name(document, name)
            return await self.created(resource, document, warnings)
        old = await conversion.document_of(resource, current)
        if subresource == "scale":
            return await self._scale(resource, current, old)
        document, warnings = resource.decode(self._request.object.json, self._mode)
        resource.set_namespace(document, namespace)
        _name(document, name)
        self._versioned = bool(document["metadata"].get("resourceVersion"))
        return await self.changed(resource, current, old, document, warnings, subresource)

    async def _scale(self, resource: Resource, current: KeyValue, old: Document) -> Plan:
        scale, _ = registry.parse(self._request.object.json, self._mode)
        document = registry.from_scale(resource, old, scale)
        self._versioned = bool((scale.get("metadata") or {}).get("resourceVersion"))
        plan = await self.changed(resource, current, old, document, [], "scale")
        return answering_scale(resource, plan)

    def stale(self) -> ApiError | None:
        if not self._versioned:
            return None
        resource, _, name = self._target()
        return conflict(resource.plural, name, STALE, group=resource.group)


def _name(document: Document, name: str) -> None:
    """Check the document's name.

    Raises ApiError 400 when the document has a different name from the object that is updated.
    """
    metadata = document["metadata"]
    found = metadata.get("name")
    if not found:
        raise bad_request(f"the name of the object ({name} based on URL) was undeterminable: name must be provided")
    if found != name:
        raise bad_request(f"the name of the object ({found}) does not match the name on the URL ({name})")


class Apply(Change):
    """Merge a manifest into an object, creating it when absent: a three-way merge with what was applied before."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.ApplyRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._parsed: tuple[Resource, str, str] | None = None

    def _target(self) -> tuple[Resource, str, str]:
        if self._parsed is None:
            manifest, _ = registry.parse(self._request.object.json, self._mode)
            kind, api_version = manifest.get("kind"), manifest.get("apiVersion")
            for field, value in (("apiVersion", api_version), ("kind", kind)):
                if not isinstance(value, str) or not value:
                    raise bad_request(f"Object '{field}' is missing: every manifest must set apiVersion and kind")
            resource = self._context.registry.find(api_version=str(api_version), kind=str(kind))
            metadata = manifest.get("metadata")
            if not isinstance(metadata, dict):
                raise bad_request("metadata: Required value: the manifest must set metadata.name")
            namespace, name = named_in(resource, metadata, self._request.namespace, UNNAMED)
            require_stored(resource)
            self._parsed = resource, namespace, name
        return self._parsed

    def keys(self) -> Keys:
        resource, namespace, name = self._target()
        return self._keys(resource, namespace, name)

    async def plan(self) -> Plan:
        resource, namespace, name = self._target()
        # Check the right to patch first, so that a caller without it does not learn whether the object exists.
        self._context.require(self._caller, "patch", resource, namespace, name)
        current = await self._context.store.get(resource.key(namespace, name))
        if current is None:
            self._context.require(self._caller, "create", resource, namespace)
        manifest, warnings = registry.parse(self._request.object.json, self._mode)
        if resource.namespaced:
            manifest["metadata"]["namespace"] = namespace
        old = None if current is None else await conversion.document_of(resource, current)
        document, merge_warnings = registry.three_way_apply(resource, old, manifest, self._mode)
        warnings += merge_warnings
        if current is None or old is None:
            resource.set_namespace(document, namespace)
            return await self.created(resource, document, warnings)
        return await self.changed(resource, current, old, document, warnings)


def answering_scale(resource: Resource, plan: Plan) -> Plan:
    """The same plan, returning the Scale instead of the whole object."""
    inner: Callable[[Committed | None], pb.WriteResponse] = plan.answer

    def answer(committed: Committed | None) -> pb.WriteResponse:
        response = inner(committed)
        scale = registry.to_scale(resource, msgspec.json.decode(response.object.json))
        response.object.json = msgspec.json.encode(scale)
        response.object.api_version, response.object.kind = "autoscaling/v1", "Scale"
        return response

    return Plan(plan.ops, answer, plan.cause, plan.release)
