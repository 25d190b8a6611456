"""Plans for the requests that carry a whole manifest: create, update and client-side apply."""

from __future__ import annotations

from collections.abc import Awaitable

from steersman.document import Document
from steersman.errors import ApiError, bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext
from steersman_control.api.reads.objects import unknown_subresource
from steersman_control.api.writes import builtin_definitions, keptsettings, keptstatus
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.engine import Keys, Plan
from steersman_control.api.writes.parameters import DEFAULT_NAMESPACE, UNNAMED, named_in
from steersman_control.api.writes.plans import CREATED, Change, answering_scale, require_stored
from steersman_control.ca.identity import Caller
from steersman_control.insight.undo.actors import change_undone_by
from steersman_control.registry import Resource, codec
from steersman_control.registry.strategy import STALE
from steersman_control.store.interface import KeyValue


class Create(Change):
    """Creates the object in the request's body."""

    _is_post = True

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
        """`data` is the request's body. If `resource` is None, the body's apiVersion and kind select it."""
        super().__init__(context, allocator, options, caller)
        self._data = data
        self._requested_namespace = namespace
        self._resource = resource
        self._decoded: tuple[Resource, Document, list[str]] | None = None
        self._target_namespace = ""
        self._authorized_namespace: str | None = None  # the namespace for which the request was already authorized
        self._generates_name = False
        self._has_resource_version = False

    def _check_admitted(self) -> list[str]:
        if not self._has_resource_version:
            return []
        problem = "resourceVersion should not be set on objects to be created"
        if not self._dry_run:
            raise bad_request(problem)
        return [f"{problem}: this request would fail without the dry run"]

    def _decode(self) -> tuple[Resource, Document, list[str]]:
        data, resource, namespace = self._data, self._resource, self._requested_namespace
        if resource is not None:
            resource = self._context.registry.current(resource)
            # Authorize before decoding, so that an unauthorized caller learns nothing about the body.
            if namespace or not resource.namespaced:
                self._context.require(self._caller, "create", resource, namespace)
                self._authorized_namespace = namespace if resource.namespaced else ""
            document, warnings = resource.decode(data, self._mode)
            namespace = namespace or document["metadata"].get("namespace")
        else:
            resource, document, warnings = self._context.registry.decode(data, self._mode)
            namespace = document["metadata"].get("namespace") or namespace
        resource.set_namespace(document, namespace or DEFAULT_NAMESPACE)
        metadata = document["metadata"]
        self._has_resource_version = bool(metadata.get("resourceVersion"))
        self._target_namespace = metadata.get("namespace", "")
        self._generates_name = not metadata.get("name")
        require_stored(resource)
        return resource, document, warnings

    def keys(self) -> Keys:
        if self._decoded is None:
            self._decoded = self._decode()
        resource, document, _ = self._decoded
        if self._generates_name:
            return Keys((), self._read_keys(resource, self._target_namespace))
        return self._keys(resource, self._target_namespace, document["metadata"]["name"])

    async def plan(self) -> Plan:
        decoded, self._decoded = self._decoded, None
        if decoded is None or self._context.registry.current(decoded[0]) is not decoded[0]:
            decoded = self._decode()
        resource, document, warnings = decoded
        if self._authorized_namespace != self._target_namespace:
            self._context.require(self._caller, "create", resource, self._target_namespace)
        if self._generates_name and self._caller.request_id:
            existing = await self._created_by_earlier_attempt(resource)
            if existing is not None:
                return self._plan(resource, (), CREATED, warnings, await self._in_requested_version(resource, existing))
        try:
            return await self._created(resource, document, warnings)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            if not self._generates_name:
                return await self._replace_builtin(resource, document["metadata"]["name"], error)
        # The generated name exists, so try another suffix. Two collisions in a row are about one in 10^14.
        return await self._created(*self._decode())

    def _created(self, resource: Resource, document: Document, warnings: list[str]) -> Awaitable[Plan]:
        status = keptstatus.take(resource, document)
        return self.created(resource, document, warnings, body=self._data, status=status)

    async def _replace_builtin(self, resource: Resource, name: str, exists_error: ApiError) -> Plan:
        """Replace an existing built-in definition that users may replace. For any other object, raise `exists_error`."""
        current = await self._context.store.get(resource.key(self._target_namespace, name))
        if current is None:
            raise exists_error
        old = registry.decode_stored(current.value)
        if not await builtin_definitions.is_replaceable(self._context.store, resource, old):
            raise exists_error
        _, document, warnings = self._decode()
        document["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"]
        return await self.changed(resource, current, old, document, warnings)

    async def _created_by_earlier_attempt(self, resource: Resource) -> KeyValue | None:
        """Return the object that an earlier attempt of this request created under a generated name."""
        index = await self._context.indexed(resource)
        if index is not None:
            for key in index.lookup(resource.prefix, "uid", self._caller.request_id):
                return await self._context.store.get(key)
        return None


class Update(Change):
    """Replace an object, or its status or scale."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.UpdateRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._has_resource_version = False
        self._resolved_target: tuple[Resource, str, str] | None = None

    def _target(self) -> tuple[Resource, str, str]:
        """Return the resource, namespace and name of the object to update.

        They come from the request's fields or else from its body. For a Scale, the resource is the scaled object's.
        """
        if self._resolved_target is None:
            resource, namespace, name = self._typed_target() if self._request.HasField("type") else self._body_target()
            if self._request.subresource not in ("", *resource.subresources):
                raise unknown_subresource(resource, name, self._request.subresource)
            self._resolved_target = resource, namespace, name
        require_stored(self._resolved_target[0])
        return self._resolved_target

    def _typed_target(self) -> tuple[Resource, str, str]:
        request = self._request
        resource = self._context.resource(request.type)
        if request.name and (request.namespace or not resource.namespaced):
            return resource, request.namespace, request.name
        namespace, name = self._named_in(resource, codec.identity(request.object.json))
        return resource, request.namespace or namespace, request.name or name

    def _body_target(self) -> tuple[Resource, str, str]:
        sent = self._request.object
        document = codec.identity(sent.json)
        if self._request.subresource == "scale":
            api_version, kind = sent.api_version, sent.kind
        else:
            api_version, kind = codec.type_of(document)
        resource = self._context.registry.find(api_version=api_version, kind=kind)
        return resource, *self._named_in(resource, document)

    def _named_in(self, resource: Resource, document: Document) -> tuple[str, str]:
        metadata = document.get("metadata")
        metadata = metadata if isinstance(metadata, dict) else {}
        return named_in(resource, metadata, self._request.object.namespace, "an update requires metadata.name")

    def keys(self) -> Keys:
        resource, namespace, name = self._target()
        return self._keys(resource, namespace, name)

    async def plan(self) -> Plan:
        resource, namespace, name = self._target()
        resource = self._context.registry.current(resource)
        subresource = self._request.subresource
        self._context.require(self._caller, "update", resource, namespace, name, subresource)
        current = await self._context.store.get(resource.key(namespace, name))
        if current is None and (subresource or not resource.create_on_update):
            raise not_found(resource.plural, name, group=resource.group)
        if current is None:
            self._context.require(self._caller, "create", resource, namespace, name)
            document, warnings = resource.decode(self._request.object.json, self._mode)
            resource.set_namespace(document, namespace)
            _check_name(document, name)
            return await self.created(resource, document, warnings)
        old = await conversion.document_of(resource, current)
        if subresource == "scale":
            return await self._scale(resource, current, old)
        document, warnings = resource.decode(self._request.object.json, self._mode)
        resource.set_namespace(document, namespace)
        _check_name(document, name)
        self._has_resource_version = bool(document["metadata"].get("resourceVersion"))
        if keptsettings.holds_settings(resource, old) and not change_undone_by(self._cause.actor):
            warnings += keptsettings.keep(old, document)
        return await self.changed(resource, current, old, document, warnings, subresource)

    async def _scale(self, resource: Resource, current: KeyValue, old: Document) -> Plan:
        scale, _ = registry.parse(self._request.object.json, self._mode)
        document = registry.from_scale(resource, old, scale)
        self._has_resource_version = bool((scale.get("metadata") or {}).get("resourceVersion"))
        plan = await self.changed(resource, current, old, document, [], "scale")
        return answering_scale(resource, plan)

    def stale(self) -> ApiError | None:
        if not self._has_resource_version:
            return None
        resource, _, name = self._target()
        return conflict(resource.plural, name, STALE, group=resource.group)


def _check_name(document: Document, name: str) -> None:
    """Raise a 400 error if the document's name is missing or differs from the name of the object to update."""
    metadata = document["metadata"]
    document_name = metadata.get("name")
    if not document_name:
        raise bad_request(f"the name of the object ({name} based on URL) was undeterminable: name must be provided")
    if document_name != name:
        raise bad_request(f"the name of the object ({document_name}) does not match the name on the URL ({name})")


class Apply(Change):
    """Client-side apply: creates the object, or does a three-way merge with the last applied manifest."""

    _validates_unchanged = False  # kubectl would send no request

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.ApplyRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._parsed: tuple[Resource, str, str] | None = None

    def _target(self) -> tuple[Resource, str, str]:
        if self._parsed is None:
            manifest, _ = registry.parse(self._request.object.json, self._mode)
            api_version, kind = codec.type_of(manifest)
            resource = self._context.registry.find(api_version=api_version, kind=kind)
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
        resource = self._context.registry.current(resource)
        # Check the right to patch first, so that a caller without it does not learn whether the object exists.
        self._context.require(self._caller, "patch", resource, namespace, name)
        current = await self._context.store.get(resource.key(namespace, name))
        if current is None:
            self._context.require(self._caller, "create", resource, namespace, name)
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
