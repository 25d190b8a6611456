"""Server-side apply, as a plan (see `engine` and `plans`).

The configuration is merged into the object as it was sent. Only the result is normalized and defaulted, and is then
handled as an update or a create. Unlike the other patches, an apply computes its own managedFields.
"""

from __future__ import annotations

from control import registry
from control.api import conversion
from control.api.context import ApiContext
from control.api.writes import apply_hints, builtin_definitions
from control.api.writes.allocation import Allocator
from control.api.writes.engine import Keys, Plan
from control.api.writes.parameters import UNNAMED, named_in
from control.api.writes.plans import Change, answering_scale, require_stored
from control.ca.identity import Caller
from control.registry import Resource, codec, managedfields
from control.registry.custom.kinds import CustomKind
from control.registry.custom.nulls import NullField, invalid_nulls
from control.registry.managedfields import Entry, lastapplied
from control.registry.strategy import STALE
from control.store.interface import KeyValue
from steersman.document import Document
from steersman.errors import ApiError, bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb


class Applying(Change):
    """The base class of writes that apply a configuration to an object that may be absent."""

    async def applied(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        body: bytes,
        *,
        subresource: str = "",
        force: bool,
    ) -> Plan:
        """Plan the apply."""
        self._managed_fields.check("PatchOptions", apply=True, force=force)
        self._context.require(self._caller, "patch", resource, namespace, name, subresource)
        current = await self._context.store.get(resource.key(namespace, name))
        if current is None:
            if subresource:
                raise not_found(resource.plural, name, group=resource.group)
            self._context.require(self._caller, "create", resource, namespace)
        sent, warnings = codec.parse(body, self._mode)
        warnings += _check(registry.SCALES if subresource == "scale" else resource, sent, namespace, name)
        config = _with_identity(resource, sent, namespace, name)
        if current is not None and subresource == "scale":
            return await self._scaled(resource, current, config, warnings, force=force)

        if current is None:
            live: Document = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {}}
        else:
            live = await conversion.document_of(resource, current)
            force = force or builtin_definitions.is_built_in(resource, live)
        try:
            result = await self._managed_fields.applied(resource, live, config, subresource, force=force)
            document = self._normalized(resource, result.document, config, warnings)
            if self._managed_fields.manager == lastapplied.KUBECTL:
                lastapplied.update_annotation(document, sent)
            warnings += apply_hints.warnings(resource, config, result.previous_fields, document)
            if current is None:
                return await self._created(resource, document, warnings, result.entries)
            return await self.changed(resource, current, live, document, warnings, subresource, result.entries)
        except ApiError as error:
            raise apply_hints.with_hints(error, resource, config) from None

    def _normalized(self, resource: Resource, merged: Document, config: Document, warnings: list[str]) -> Document:
        """Return the normalized and defaulted result of a merge, and add to `warnings`."""
        document = codec.copy(merged)
        refused_nulls: list[NullField] = []
        if isinstance(resource, CustomKind) and (nulls := invalid_nulls(resource.tree, document)):
            # Pruning leaves null where it has emptied an object or list. The configuration decides what is there.
            for null in nulls:
                del null.parent[null.name]
            document = codec.copy(managedfields.merge(resource.shape, document, config))
            refused_nulls = invalid_nulls(resource.tree, document)
            if not refused_nulls:
                warnings.append(apply_hints.emptied_warning(nulls[0].path))
        mode = registry.IGNORE if self._mode == registry.IGNORE else registry.WARN
        warnings += resource.normalize_and_default(document, mode)
        for null in refused_nulls:
            null.parent[null.name] = None  # normalization has dropped it, but after an apply validation must see it
        return document

    async def _created(self, resource: Resource, document: Document, warnings: list[str], entries: list[Entry]) -> Plan:
        metadata = document["metadata"]
        if metadata.get("resourceVersion"):
            raise conflict(resource.plural, metadata["name"], STALE, group=resource.group)
        if uid := metadata.get("uid"):
            raise ApiError(
                "Conflict",
                f"uid mismatch: the provided object specified uid {uid}, and no existing object was found",
                kind=resource.plural,
                name=metadata["name"],
                group=resource.group,
            )
        return await self.created(resource, document, warnings, entries)

    async def _scaled(
        self, resource: Resource, current: KeyValue, config: Document, warnings: list[str], *, force: bool
    ) -> Plan:
        live = await conversion.document_of(resource, current)
        result = await self._managed_fields.applied(resource, live, config, "scale", force=force)
        scale = codec.copy(result.document)
        registry.SCALES.normalize(scale, registry.IGNORE)
        document = registry.from_scale(resource, live, scale)
        plan = await self.changed(resource, current, live, document, warnings, "scale", result.entries)
        return answering_scale(resource, plan)


class ServerSideApply(Applying):
    """Apply a manifest that names its own kind."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.ApplyRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._resolved_target: tuple[Resource, str, str] | None = None

    def _target(self) -> tuple[Resource, str, str]:
        if self._resolved_target is None:
            config = codec.identity(self._request.object.json)
            api_version, kind = codec.type_of(config)
            resource = self._context.registry.find(api_version=api_version, kind=kind)
            metadata = config.get("metadata")
            metadata = metadata if isinstance(metadata, dict) else {}
            self._resolved_target = resource, *named_in(resource, metadata, self._request.namespace, UNNAMED)
            require_stored(resource)
        return self._resolved_target

    def keys(self) -> Keys:
        return self._keys(*self._target())

    async def plan(self) -> Plan:
        resource, namespace, name = self._target()
        return await self.applied(resource, namespace, name, self._request.object.json, force=self._request.force)


def _check(resource: Resource, config: Document, namespace: str, name: str) -> list[str]:
    """Check a configuration against the kind's schema, and return the warnings. Raises ApiError 400."""
    api_version, kind = codec.type_of(config)
    if kind != resource.kind:
        raise bad_request(f"invalid object type: {api_version}, Kind={kind}")
    if api_version != resource.api_version:
        raise bad_request(
            f"Incorrect version specified in apply patch. Specified patch version: {api_version}, "
            f"expected: {resource.api_version}"
        )
    review = managedfields.review(resource.shape, config)
    if review.errors:
        subject = f"{namespace}/{name}; {resource.group}/{resource.version}, Kind={resource.kind}"
        raise bad_request(f"failed to create typed patch object ({subject}): {managedfields.message_of(review.errors)}")
    if (config.get("metadata") or {}).get("managedFields") is not None:
        raise bad_request("metadata.managedFields must be nil")
    return review.warnings


def _with_identity(resource: Resource, config: Document, namespace: str, name: str) -> Document:
    """Return a configuration with the request's namespace and name. Raises ApiError 400 if it has different ones."""
    metadata = dict(config.get("metadata") or {})
    config_name = metadata.get("name") or name
    if config_name != name:
        raise bad_request(f"the name of the object ({config_name}) does not match the name on the URL ({name})")
    metadata["name"] = name
    config = {**config, "metadata": metadata}
    resource.set_namespace(config, namespace)
    return config
