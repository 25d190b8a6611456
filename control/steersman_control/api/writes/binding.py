"""The pods/binding subresource, through which a scheduler assigns a pod to a node.

A binding sets the pod's `spec.nodeName`. The registry rejects a binding for a pod that is already bound. Webhooks and
policies see the Binding, and can add annotations to the pod through it.
"""

from __future__ import annotations

from steersman.document import Document
from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control import admission, registry
from steersman_control.api.context import ApiContext
from steersman_control.api.writes import replies
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.engine import Keys, Plan
from steersman_control.api.writes.options import write_options
from steersman_control.api.writes.parameters import DEFAULT_NAMESPACE, posted_to
from steersman_control.api.writes.plans import CHANGED, Change
from steersman_control.api.writes.posted import addressed, admit_posted
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.store.interface import Put


class Binding(Change):
    """Binds a pod to a node.

    The request goes either to the pods/binding subresource or to the top-level `bindings` resource. In the second case,
    `bindings_resource` is set, and the caller needs permission to create Bindings.
    """

    def __init__(
        self,
        context: ApiContext,
        allocator: Allocator,
        request: pb.CreateRequest,
        caller: Caller,
        bindings_resource: Resource | None = None,
    ) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._bindings_resource = bindings_resource
        self._request = request
        self._resource = context.registry.find(kind="Pod")
        self._binding: Document | None = None

    def _target(self) -> tuple[str, str]:
        if self._binding is None:
            # Authorize before parsing, so that an unauthorized caller learns nothing about the body.
            if self._bindings_resource is not None:
                self._context.require(
                    self._caller, "create", self._bindings_resource, self._request.namespace or DEFAULT_NAMESPACE
                )
            self._binding, _ = registry.parse(self._request.object.json, self._mode)
        metadata = self._binding.get("metadata")
        metadata = metadata if isinstance(metadata, dict) else {}
        namespace, name = posted_to(self._request, metadata)
        if not name:
            raise bad_request("metadata.name: Required value: must be the name of the pod to bind")
        return namespace, name

    def keys(self) -> Keys:
        namespace, name = self._target()
        return self._keys(self._resource, namespace, name)

    async def plan(self) -> Plan:
        namespace, name = self._target()
        assert self._binding is not None
        if self._bindings_resource is not None:
            self._context.require(self._caller, "create", self._bindings_resource, namespace)
        else:
            self._context.require(self._caller, "create", self._resource, namespace, name, "binding")
        warnings: list[str] = []
        binding = await self._admitted(self._binding, namespace, name, warnings)
        current = await self._present(self._resource, namespace, name)
        old = registry.decode_stored(current.value)
        uid = str((binding.get("metadata") or {}).get("uid") or "")
        registry.check_preconditions(self._resource, old["metadata"], uid=uid)
        document = registry.bind(old, binding, self._context.time())
        value, splice = registry.encode(document)
        put = Put(current.key, value, splice, expect=current.mod_revision)
        return self._plan(self._resource, (put,), CHANGED, warnings)

    def reply(self, response: pb.WriteResponse) -> pb.WriteResponse:
        return replies.reduced(self._context.authorizer, self._caller, self._resource, "binding", response)

    async def _admitted(self, binding: Document, namespace: str, name: str, warnings: list[str]) -> Document:
        """Return the Binding as webhooks and policies leave it. Adds to `warnings`. Raises ApiError."""
        request = admission.Request(
            admission.CREATE,
            self._bindings_resource or self._resource,
            addressed({"apiVersion": "v1", "kind": "Binding", **binding}, namespace, name),
            subresource="binding" if self._bindings_resource is None else "",
            caller=self._caller,
            dry_run=self._dry_run,
            warnings=warnings,
            options=write_options(self._options),
        )
        await admit_posted(self._context, request, self._webhook_responses)
        return request.subject
