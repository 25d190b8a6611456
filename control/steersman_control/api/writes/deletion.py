"""Deletion, either immediate or graceful with a deletionTimestamp.

The registry decides (`prepare_delete`): an object with finalizers, a pod that an agent must stop first, or a kind with
its own finalization is marked with deletionTimestamp, and the component that it waits for removes it later. Any other
object is removed at once. Its addresses, ports and pod ranges are freed in the transaction that removes it.

A pod that needs no grace period is first stored with its deletionTimestamp, and removed by a second write, because
watchers expect both events. If the second write is lost, `steersman_control.controllers.cleanup.deletedpods` removes the pod.

Two requests are safer than in Kubernetes. A path with an empty namespace, such as `/api/v1/namespaces//pods`, is
refused, so that an unset variable cannot empty the cluster. Options in the query count beside those in a body, so that
a dry run never deletes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from steersman.errors import bad_request, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_control import admission, registry
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext, cause_of
from steersman_control.api.messages import object_of, object_of_kv, uid_of
from steersman_control.api.reads.objects import check_namespace
from steersman_control.api.writes import replies
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.deletion_targets import resource_to_delete
from steersman_control.api.writes.engine import Keys, Op, Plan, Write
from steersman_control.api.writes.options import delete_options
from steersman_control.api.writes.parameters import PROPAGATION
from steersman_control.api.writes.quota import QuotaAccounting, order_keys
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.pods.lifecycle import grace_period
from steersman_control.store.interface import Cause, Committed, Delete, KeyValue, Put

_PROPAGATION = {number: name for name, number in PROPAGATION.items()}


class Deletion(Write):
    """Delete one object."""

    def __init__(
        self,
        context: ApiContext,
        allocator: Allocator,
        request: pb.DeleteRequest,
        caller: Caller,
        *,
        authorized: bool = False,
    ) -> None:
        """Set `authorized` if the request was already authorized under another permission, as an eviction is."""
        self._context = context
        self._allocator = allocator
        self._request = request
        self._caller = caller
        self._webhook_responses: dict[bytes, Any] = {}  # reused if the deletion is planned again
        self._authorized = authorized
        self._resource = resource_to_delete(context, request.type)
        self._marked: pb.WriteResponse | None = None  # the state that the first of two writes has stored
        self._skips_marking = False

    def keys(self) -> Keys:
        namespace = self._request.namespace
        return Keys((self._resource.key(namespace, self._request.name),), order_keys(self._resource, namespace))

    async def guard(self, old: dict[str, Any]) -> tuple[Op, ...]:  # noqa: ARG002 - for evictions
        """Return extra operations to commit with the deletion. Raises ApiError if `old` may not be deleted now."""
        return ()

    async def admit(self, old: dict[str, Any], current: KeyValue) -> list[str]:
        """Pass admission, webhooks and policies; return the warnings. Raises ApiError."""
        context, resource = self._context, self._resource
        request = admission.Request(
            admission.DELETE, resource, None, old, caller=self._caller, dry_run=self._request.options.dry_run
        )
        view = context.admission_view(context.namespace_of(resource, old))
        admission.admit(request, view)
        webhooks = context.webhooks_for(resource)
        if webhooks is not None:
            request.options = delete_options(self._request)
            if resource.graceful:  # policies that refuse forced deletions read this field, and fail without it
                requested = request.options.get("gracePeriodSeconds", old["metadata"].get("deletionGracePeriodSeconds"))
                request.options["gracePeriodSeconds"] = grace_period(old, requested)
            request.old = await conversion.document_of(resource, current)
            await webhooks.mutate(request, view, self._webhook_responses)
            await webhooks.validate(request, view, self._webhook_responses)
        return request.warnings

    def touch(self, document: dict[str, Any]) -> bool:  # noqa: ARG002 - for evictions
        """Let a subclass modify the object's final or terminating state. Return whether it did."""
        return False

    async def plan(self) -> Plan:
        self._resource = self._context.registry.current(self._resource)
        context, request, resource = self._context, self._request, self._resource
        if self._marked is not None:
            return await self._plan_removal(self._marked)
        if not request.name:
            raise bad_request(f"specify the name of the {resource.singular} to delete")
        check_namespace(resource, request.namespace)
        if not self._authorized:
            context.require(self._caller, "delete", resource, request.namespace, request.name)
        current = await context.store.get(resource.key(request.namespace, request.name))
        if current is None:
            raise not_found(resource.plural, request.name, group=resource.group)
        old = registry.decode_stored(current.value)
        preconditions = request.preconditions
        registry.check_preconditions(resource, old["metadata"], uid=preconditions.uid, revision=preconditions.revision)
        extra_ops = await self.guard(old)
        warnings = await self.admit(old, current)
        deletion = registry.prepare_delete(
            resource,
            old,
            context.time(),
            grace=request.grace_period_seconds if request.HasField("grace_period_seconds") else None,
            propagation=_PROPAGATION.get(request.propagation, ""),
        )
        if deletion.warning:
            warnings.append(deletion.warning)
        outcome = pb.WriteResponse.DELETED if deletion.remove else pb.WriteResponse.DELETING
        is_touched = self.touch(deletion.document)
        if not (deletion.remove or is_touched) and deletion.document == old:
            (state,) = await conversion.states(resource, (current,))
            message = object_of_kv(resource, state)
            return Plan((), lambda _: pb.WriteResponse(object=message, outcome=outcome, warnings=warnings))
        value, splice = registry.encode(deletion.document)
        served = (value, splice)
        if not resource.served_as_stored:
            final_state = KeyValue(
                current.key, conversion.encoded(deletion.document), current.create_revision, current.mod_revision
            )
            served = registry.encode(await conversion.document_of(resource, final_state))

        def answer(committed: Committed | None) -> pb.WriteResponse:
            revision = committed.revision if committed is not None else current.mod_revision
            return self._response(current.key, served, revision, outcome, warnings)

        def after_marking(committed: Committed | None) -> pb.WriteResponse:
            response = answer(committed)
            if committed is None:
                self._skips_marking = True
            else:
                self._marked = response
            return response

        if request.options.dry_run:
            return Plan((), answer)
        cause = cause_of(request.options, self._caller)
        put = Put(current.key, value, splice, expect=current.mod_revision)
        if not deletion.remove:
            return Plan((put, *extra_ops), answer, cause)
        if resource.graceful and "deletionTimestamp" not in old["metadata"] and not self._skips_marking:
            return Plan((put, *extra_ops), after_marking, cause, is_first_step=True)
        return Plan((*self._removal(current, old, (value, splice)), *extra_ops), answer, cause)

    def reply(self, response: pb.WriteResponse) -> pb.WriteResponse:
        return replies.reduced(self._context.authorizer, self._caller, self._resource, "", response)

    async def _plan_removal(self, marked: pb.WriteResponse) -> Plan:
        """Plan the removal of the pod that this request has marked, unless someone else has removed it since."""
        current = await self._context.store.get(self._resource.key(self._request.namespace, self._request.name))
        if current is None or uid_of(current.value) != marked.object.uid:
            return Plan((), lambda _: marked)
        pod = registry.decode_stored(current.value)
        final_state = registry.encode(pod)

        def answer(committed: Committed | None) -> pb.WriteResponse:
            assert committed is not None
            return self._response(current.key, final_state, committed.revision, marked.outcome, marked.warnings)

        cause = cause_of(self._request.options, self._caller)
        same_change = Cause(cause.revision or marked.object.revision, cause.actor)
        return Plan(self._removal(current, pod, final_state), answer, same_change)

    def _removal(self, current: KeyValue, old: dict[str, Any], final_state: conversion.Spliced) -> tuple[Op, ...]:
        """Return the operations that remove an object, and free its addresses and quota."""
        value, splice = final_state
        return (
            Delete(current.key, expect=current.mod_revision, value=value, splice=splice),
            *self._allocator.on_delete(self._resource, old),
            *QuotaAccounting(self._context).ops(self._resource, old, None),
        )

    def _response(
        self,
        key: str,
        served: conversion.Spliced,
        revision: int,
        outcome: pb.WriteResponse.Outcome.ValueType,
        warnings: Iterable[str],
    ) -> pb.WriteResponse:
        text, offset = served
        message = object_of(self._resource, key, b"%b%d%b" % (text[:offset], revision, text[offset:]), revision)
        return pb.WriteResponse(object=message, outcome=outcome, warnings=warnings)
