"""The steps that create, update, apply and patch requests share. The module `engine` executes their plans.

Every request ends in `Change.created` if the object is new, or in `Change.changed` if it exists. Both run the same
steps: mutating admission, system fields and validation, address allocation, validating webhooks, quota and encoding.
An update that changes nothing is not written, and returns UNCHANGED. An update that removes the last finalizer from a
terminating object deletes the object.

A request with a resourceVersion fails with a conflict if the object has changed since that version. Any other request
is planned again on the newer state, so concurrent patches of different fields all succeed.

Field ownership is computed before admission. Admission plug-ins run before policies and webhooks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import msgspec

from steersman.document import Document
from steersman.errors import ApiError, already_exists, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_common.volumes import standardclass
from steersman_control import admission, registry
from steersman_control.admission import serviceaccount
from steersman_control.api import conversion
from steersman_control.api.audit import annotate
from steersman_control.api.context import ApiContext, DynamicAdmission, cause_of, mode_of
from steersman_control.api.messages import describe, object_of, object_of_kv, uid_of, without_revision
from steersman_control.api.writes import builtin_definitions, keptstatus, restorations
from steersman_control.api.writes.allocation import ALLOCATING_RESOURCES, NOTHING, Allocation, Allocator
from steersman_control.api.writes.engine import Keys, Op, Plan, Write
from steersman_control.api.writes.managed_fields import ManagedFields
from steersman_control.api.writes.options import write_options
from steersman_control.api.writes.quota import QuotaAccounting, order_keys
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource, managedfields, unsupported
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.registry.kinds.core import NAMESPACES
from steersman_control.registry.kinds.storage import STORAGE_CLASSES
from steersman_control.registry.managedfields import Entry, same_but_time
from steersman_control.registry.metadata import is_same_but_owners
from steersman_control.store.interface import Check, Committed, Delete, KeyValue, Put

CREATED, CHANGED, UNCHANGED, DELETED = (
    pb.WriteResponse.CREATED,
    pb.WriteResponse.CHANGED,
    pb.WriteResponse.UNCHANGED,
    pb.WriteResponse.DELETED,
)


class Change(Write):
    """The base class of writes that create or update an object.

    Attributes:
        bare: If true, the response may contain only the JSON document. The caller does not read the protobuf fields
            that repeat parts of the document.
    """

    bare = False
    _validates_unchanged = True  # whether transition rules apply to a write that changes nothing
    _is_post = False  # whether this is a plain create request, which names its object only in the body

    def __init__(self, context: ApiContext, allocator: Allocator, options: pb.WriteOptions, caller: Caller) -> None:
        self._context = context
        self._allocator = allocator
        self._caller = caller
        self._mode = mode_of(options)
        self._cause = cause_of(options, caller)
        self._managed_fields = ManagedFields(context, options, caller)
        self._options = options
        self._dry_run = options.dry_run
        self._restores = restorations.is_restoration(options, caller)
        self._quota = QuotaAccounting(context)
        self._webhook_responses: dict[bytes, Any] = {}  # webhook responses, reused if the write is planned again
        self._search_starts: dict[str, float] = {}  # see `Allocation`

    # --- creating and updating ---

    async def created(
        self,
        resource: Resource,
        document: Document,
        warnings: list[str],
        entries: list[Entry] | None = None,
        *,
        body: bytes = b"",
        status: Any = None,
    ) -> Plan:
        """Plan the creation of a decoded object whose namespace is set.

        `entries` are the object's managedFields. By default, they are computed as for a plain create request, which
        may need the request's `body`. A `status` is stored with the object (see `keptstatus`).
        """
        context = self._context
        if status is not None:
            keptstatus.require_permission(context, self._caller, resource, document)
            status = registry.copy(status)
        is_pod = resource.qualified == "pods"
        # A pod's token volume also needs a random suffix.
        has_final_name = bool(document["metadata"].get("name")) and not is_pod
        facts = context.now(self._caller.request_id, named=has_final_name)
        if entries is None:
            entries = self._managed_fields.created(resource, document, body, facts.timestamp)
        namespace = document["metadata"].get("namespace", "") if resource.namespaced else ""
        namespace_object, checks = self._namespace(resource, namespace)
        checks += self._definition_unchanged(resource)
        view = context.admission_view(namespace_object, await self._service_account(document) if is_pod else None)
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
        context.require_grant(self._caller, resource, document, None, is_post=self._is_post)
        allocates = resource.qualified in ALLOCATING_RESOURCES
        if allocates:
            self._allocator.check_requested(resource, document)
        try:
            warnings += registry.prepare_create(resource, document, facts)
        except ApiError as error:
            warnings += await self._excuse(error, resource, document)
        if entries:
            document["metadata"]["managedFields"] = entries
        _validate(request, view)
        name = document["metadata"]["name"]
        key = resource.key(namespace, name)
        existing = await context.store.get(key)
        replaced_revision = 0
        if existing is not None and replaces_placeholder(resource, document, existing):
            replaced_revision = existing.mod_revision
            existing = None
        allocation = NOTHING
        if allocates and existing is None:
            allocation = await self._allocator.on_create(resource, document, self._search_starts, dry_run=self._dry_run)
        try:
            if webhooks is not None:
                await webhooks.validate(request, view, self._webhook_responses)
            if status is not None:
                old = keptstatus.add(resource, document, status)
                if webhooks is not None:
                    update = msgspec.structs.replace(request, operation=admission.UPDATE, old=old, subresource="status")
                    await webhooks.validate(update, view, self._webhook_responses)
            warnings += self._check_admitted()
            if not self._dry_run:
                warnings += unsupported.without_controller(resource)
            if existing is not None:
                if self._caller.request_id and uid_of(existing.value) == self._caller.request_id:
                    converted = await self._in_requested_version(resource, existing)
                    return self._plan(resource, (), CREATED, warnings, converted)  # a retry of a request that succeeded
                raise _already_exists_error(resource, name, existing)
            warnings += allocation.warnings
            quota_ops = self._quota.ops(resource, None, document, dry_run=self._dry_run)
            encoded = await conversion.to_stored(resource, document, restores=self._restores)
            warnings += encoded.warnings
        except BaseException:  # also a cancellation while a webhook is called
            self._allocator.release(allocation)
            raise
        put = Put(key, encoded.value, encoded.splice, expect=replaced_revision)
        return self._plan(
            resource,
            (put, *checks, *allocation.ops, *quota_ops),
            CREATED,
            warnings,
            allocation=allocation,
            served=encoded.served,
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
        """Plan the update of the stored object `current` to `document`.

        `old` is `current` in decoded form. `entries` are the new managedFields. By default, they are computed as for a
        plain update request.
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
        is_scale = subresource == "scale"
        if is_scale:  # admission sees Scale objects, but the store gets the whole object with the new replica count
            subresource = ""
            request.document, request.old = registry.to_scale(resource, document), registry.to_scale(resource, old)
        admission.admit(request, view)
        webhooks = context.webhooks_for(resource)
        if webhooks is not None and is_scale:
            request.options = write_options(self._options)
            await webhooks.mutate(request, view, self._webhook_responses)
            document = registry.from_scale(resource, document, request.subject)
        elif webhooks is not None:
            document, entries = await self._mutate(webhooks, request, view, entries)
        context.require_grant(self._caller, resource, document, old, subresource)
        try:
            warnings += registry.prepare_update(
                resource, document, old, facts, subresource=subresource, validates_unchanged=self._validates_unchanged
            )
        except ApiError as error:
            warnings += await self._excuse(error, resource, document)
        if is_scale:
            request.document = registry.to_scale(resource, document)
        if entries:
            document["metadata"]["managedFields"] = entries
        else:
            document["metadata"].pop("managedFields", None)
        _validate(request, view)
        allocates = not subresource and resource.qualified in ALLOCATING_RESOURCES
        allocation = (
            await self._allocator.on_update(resource, old, document, self._search_starts) if allocates else NOTHING
        )
        warnings += allocation.warnings
        try:
            if webhooks is not None:
                await webhooks.validate(request, view, self._webhook_responses)
            if _is_unchanged(document, old, entries) and await conversion.is_stored(resource, old, current):
                return self._plan(
                    resource,
                    (),
                    UNCHANGED,
                    warnings,
                    await self._in_requested_version(resource, current),
                    allocation=allocation,
                )
            finalized = registry.should_delete_during_update(resource, document)
            quota_ops = self._quota.ops(resource, old, None if finalized else document, dry_run=self._dry_run)
            encoded = await conversion.to_stored(resource, document, current.value, restores=self._restores)
            warnings += encoded.warnings
        except BaseException:  # also a cancellation while a webhook is called
            self._allocator.release(allocation)
            raise
        if finalized:
            remove = Delete(current.key, expect=current.mod_revision, value=encoded.value, splice=encoded.splice)
            ops: tuple[Op, ...] = (remove, *self._allocator.on_delete(resource, old), *quota_ops)
            return self._plan(resource, ops, DELETED, warnings, allocation=allocation, served=encoded.served)
        put = Put(current.key, encoded.value, encoded.splice, expect=current.mod_revision)
        return self._plan(
            resource,
            (put, *allocation.ops, *quota_ops),
            CHANGED,
            warnings,
            allocation=allocation,
            served=encoded.served,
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
        served: conversion.Spliced | None = None,
    ) -> Plan:
        """Build the plan and its response.

        `present` is the stored object to return if nothing is written. `served` is the document to return if it differs
        from the document that is stored, because the request is for another API version.
        """
        first = ops[0] if ops else None

        def answer(committed: Committed | None) -> pb.WriteResponse:
            if committed is not None and served is None and isinstance(first, Put):
                response = pb.WriteResponse(outcome=outcome, warnings=warnings or None)
                if self.bare:
                    response.object.json = committed.values[0]
                else:
                    describe(response.object, resource, first.key, committed.values[0], committed.revision)
                return response
            if present is not None:
                message = object_of_kv(resource, present)
            elif served is not None and first is not None:
                revision = committed.revision if committed is not None else 0
                message = _preview(
                    resource, msgspec.structs.replace(first, value=served[0], splice=served[1]), revision
                )
            else:
                message = _preview(resource, first, committed.revision if committed is not None else 0)
            return pb.WriteResponse(object=message, outcome=outcome, warnings=warnings)

        if not ops or self._dry_run:
            self._allocator.release(allocation)
            return Plan((), answer)
        if not allocation.reserved:
            return Plan(ops, answer, self._cause)
        return Plan(ops, answer, self._cause, partial(self._allocator.release, allocation))

    # --- individual steps ---

    def _check_admitted(self) -> list[str]:
        """Refuse a new object for a reason that Kubernetes checks only after admission, or return warnings."""
        return []

    async def _excuse(self, error: ApiError, resource: Resource, document: Document) -> list[str]:
        """Return a validation's errors as warnings if the write only brings back an earlier state, or else raise them."""
        if not restorations.breaks_only_stricter_rules(error):
            raise error
        if not self._restores and not await restorations.is_rollback(self._context.store, resource, document, error):
            raise error
        return restorations.warnings(error)

    async def _mutate(
        self, webhooks: DynamicAdmission, request: admission.Request, view: admission.View, entries: list[Entry]
    ) -> tuple[Document, list[Entry]]:
        """Run mutating webhooks and policies, and return the resulting document and its managedFields.

        The requester owns the mutated fields, unless a webhook changed managedFields itself. Kubernetes does the same
        in managedFieldsValidatingAdmissionController.
        """
        metadata = request.subject["metadata"]
        if entries:
            metadata["managedFields"] = entries
        else:
            metadata.pop("managedFields", None)
        request.options = write_options(self._options)
        await webhooks.mutate(request, view, self._webhook_responses)
        mutated = request.subject
        request.resource.set_namespace(mutated, metadata.get("namespace", ""))
        return mutated, managedfields.initial_entries(entries, mutated["metadata"].get("managedFields", []))

    async def _service_account(self, document: Document) -> Document | None:
        """Return a new pod's ServiceAccount, or None if it is missing or service accounts are disabled."""
        if not self._context.admission.service_accounts:
            return None
        metadata = document["metadata"]
        kv = await self._context.store.get(serviceaccount.key(metadata["namespace"], document["spec"]))
        return registry.decode_stored(kv.value) if kv is not None else None

    def _namespace(self, resource: Resource, name: str) -> tuple[Mapping[str, Any] | None, tuple[Op, ...]]:
        """Return the namespace, and a precondition that it does not change between admission and the commit."""
        stored = self._context.namespace(name) if resource.namespaced else None
        if stored is None:
            return None, ()  # admission rejects a namespaced object without a namespace
        kv, document = stored
        return document, (Check(kv.key, kv.mod_revision),)

    def _definition_unchanged(self, resource: Resource) -> tuple[Op, ...]:
        """Return a precondition for a custom kind, so that no new object is left behind by a deleted definition."""
        kv = self._context.store.peek(DEFINITIONS.key("", resource.qualified)) if resource.is_custom else None
        return () if kv is None else (Check(kv.key, kv.mod_revision),)

    async def _in_requested_version(self, resource: Resource, kv: KeyValue) -> KeyValue:
        """Convert a stored object to the API version of `resource`."""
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
    """Run the validating admission plug-ins, and record their audit annotations. Raises ApiError."""
    try:
        admission.validate(request, view)
    finally:
        for key, value in request.annotations.items():
            annotate(key, value)


def require_stored(resource: Resource) -> None:
    """Raise MethodNotAllowed for a virtual resource. Other code serves those, one request at a time."""
    if resource.virtual:
        raise ApiError(
            "MethodNotAllowed",
            f"{resource.qualified} are not stored, so they cannot be created in a batch: send a separate request",
        )


def replaces_placeholder(resource: Resource, document: Document, existing: KeyValue) -> bool:
    """Return whether a document is created as if the stored object of its name did not exist."""
    return resource is STORAGE_CLASSES and standardclass.replaces(document, registry.decode_stored(existing.value))


def _already_exists_error(resource: Resource, name: str, existing: KeyValue) -> ApiError:
    """Build the AlreadyExists error, which also says whether the existing object is being deleted."""
    error = already_exists(resource.plural, name, group=resource.group)
    if "deletionTimestamp" not in registry.decode_stored(existing.value)["metadata"]:
        return error
    message = f"object is being deleted: {error.message}"
    return ApiError(error.reason, message, group=error.group, kind=error.kind, name=error.name)


def _is_unchanged(document: Document, old: Document, entries: list[Entry]) -> bool:
    """Return whether an update would change nothing but the timestamps in managedFields."""
    if not is_same_but_owners(document, old):
        return False
    old_entries = old["metadata"].get("managedFields", [])
    return entries is old_entries or same_but_time(entries, old_entries)


def _preview(resource: Resource, op: Op | None, revision: int) -> pb.Object:
    """Return the final state of a deleted object, or the object that a dry run would have written."""
    assert isinstance(op, Put | Delete)
    assert op.value is not None
    # As in Kubernetes, a deleted object shows its version before the deletion, so that a watch from there gets the
    # DELETED event. A dry-run update shows the version that it was planned on, and a dry-run create shows none.
    revision = revision or op.expect or 0
    version = op.expect if isinstance(op, Delete) else revision
    digits = b"%d" % version if version else b""
    value = b"".join((op.value[: op.splice], digits, op.value[op.splice :]))
    return object_of(resource, op.key, value if revision else without_revision(value), revision)


def answering_scale(resource: Resource, plan: Plan) -> Plan:
    """Return the same plan, with a response that contains the Scale instead of the whole object."""
    inner: Callable[[Committed | None], pb.WriteResponse] = plan.answer

    def answer(committed: Committed | None) -> pb.WriteResponse:
        response = inner(committed)
        scale = registry.to_scale(resource, msgspec.json.decode(response.object.json))
        response.object.json = msgspec.json.encode(scale)
        response.object.api_version, response.object.kind = "autoscaling/v1", "Scale"
        return response

    return Plan(plan.ops, answer, plan.cause, plan.release)
