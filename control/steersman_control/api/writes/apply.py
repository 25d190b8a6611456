"""Server-side apply, as a plan (see `engine` and `plans`).

The configuration is merged into the object as it was sent. Only the result is normalized and defaulted, and is then
handled as an update or a create. Unlike the other patches, an apply computes its own managedFields.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from steersman.document import Document
from steersman.errors import ApiError, bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext
from steersman_control.api.unchanged_applies import fingerprint
from steersman_control.api.writes import apply_hints, builtin_definitions, keptsettings
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.engine import Keys, Plan
from steersman_control.api.writes.parameters import UNNAMED, named_in
from steersman_control.api.writes.plans import Change, answering_scale, replaces_placeholder, require_stored
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource, codec, managedfields
from steersman_control.registry.custom.kinds import CustomKind
from steersman_control.registry.custom.nulls import NullField, invalid_nulls
from steersman_control.registry.documents import is_same_json
from steersman_control.registry.fielderrors import REFUSED_BY_KUBERNETES
from steersman_control.registry.managedfields import Entry, lastapplied
from steersman_control.registry.metadata import is_same_but_owners
from steersman_control.registry.strategy import STALE
from steersman_control.store.interface import KeyValue


class _Configuration(NamedTuple):
    """A request's body as it was `sent`, and as a `document` with the request's namespace and name."""

    sent: Document
    document: Document
    warnings: list[str]


class Applying(Change):
    """The base class of writes that apply a configuration to an object that may be absent."""

    null_means_unset = False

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
            self._context.require(self._caller, "create", resource, namespace, name)
            return await self._apply_to_nothing(resource, self._read(resource, body, namespace, name))
        if subresource == "scale":
            config = self._read(resource, body, namespace, name, schema_of=registry.SCALES)
            return await self._apply_to_scale(resource, current, config, force=force)

        live = await conversion.document_of(resource, current)
        live_entries = live["metadata"].get("managedFields", [])
        inputs = fingerprint(
            current.value,
            body,
            resource.api_version,
            subresource,
            self._managed_fields.manager,
            self._mode,
            self.null_means_unset,
            self._context.registry.generation,
        )
        if inputs in self._context.unchanged_applies:
            document = codec.copy(managedfields.without_entries(live))
            return await self.changed(resource, current, live, document, [], subresource, live_entries)

        config = self._read(resource, body, namespace, name)
        if replaces_placeholder(resource, config.document, current):
            self._context.require(self._caller, "create", resource, namespace, name)
            return await self._apply_to_nothing(resource, config)
        force = force or builtin_definitions.is_built_in(resource, live)
        with apply_hints.added_to_errors(resource, config.document):
            document, entries = await self._merge(resource, live, config, subresource, force=force)
            is_unchanged = is_same_but_owners(document, live) and managedfields.same_but_time(entries, live_entries)
            has_precondition = "resourceVersion" in config.document["metadata"]
            if is_unchanged and not has_precondition and not config.warnings:
                self._context.unchanged_applies.add(inputs)
            return await self.changed(resource, current, live, document, config.warnings, subresource, entries)

    def _read(
        self, resource: Resource, body: bytes, namespace: str, name: str, *, schema_of: Resource | None = None
    ) -> _Configuration:
        """Parse and check a request's body. Raises ApiError 400."""
        sent, warnings = codec.parse(body, self._mode)
        warnings += _check(schema_of or resource, sent, namespace, name)
        document = _with_identity(resource, sent, namespace, name)
        if self.null_means_unset and b"null" in body:
            document = _without_nulls(resource, document, warnings)
        return _Configuration(sent, document, warnings)

    async def _merge(
        self, resource: Resource, live: Document, config: _Configuration, subresource: str, *, force: bool
    ) -> tuple[Document, list[Entry]]:
        """Return the object that admission will see, and its managedFields. Adds to the configuration's warnings."""
        result = await self._managed_fields.applied(resource, live, config.document, subresource, force=force)
        if "uid" in live["metadata"] and is_same_json(result.document, managedfields.without_entries(live)):
            document = codec.copy(result.document)  # a stored object is already normalized
        else:
            document = self._normalized(resource, result.document, config.document, config.warnings)
        if subresource == "status" and document.get("status") is None and "status" not in live:
            document.pop("status", None)  # null changes nothing here, so Kubernetes does not validate it
        if keptsettings.holds_settings(resource, live):
            config.warnings.extend(keptsettings.keep(live, document, keptsettings.applied_in(result.previous_fields)))
        if self._managed_fields.manager == lastapplied.KUBECTL:
            lastapplied.update_annotation(document, config.sent)
        config.warnings.extend(apply_hints.warnings(resource, config.document, result.previous_fields, document))
        return document, result.entries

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

    async def _apply_to_nothing(self, resource: Resource, config: _Configuration) -> Plan:
        """Plan the creation of a missing object."""
        empty: Document = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {}}
        document, entries = await self._merge(resource, empty, config, "", force=False)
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
        with apply_hints.added_to_errors(resource, config.document):
            return await self.created(resource, document, config.warnings, entries)

    async def _apply_to_scale(
        self, resource: Resource, current: KeyValue, config: _Configuration, *, force: bool
    ) -> Plan:
        live = await conversion.document_of(resource, current)
        result = await self._managed_fields.applied(resource, live, config.document, "scale", force=force)
        scale = codec.copy(result.document)
        registry.SCALES.normalize(scale, registry.IGNORE)
        document = registry.from_scale(resource, live, scale)
        plan = await self.changed(resource, current, live, document, config.warnings, "scale", result.entries)
        return answering_scale(resource, plan)


class ServerSideApply(Applying):
    """Apply a manifest that names its own kind. This is the call of the SDK and `steer`, and not part of the REST API.

    Python programs write None for a field that they do not set, and released versions read it that way. Kubernetes'
    meaning of null would take the field from its other managers, and reset it.
    """

    null_means_unset = True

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
        resource = self._context.registry.current(resource)
        return await self.applied(resource, namespace, name, self._request.object.json, force=self._request.force)


def _without_nulls(resource: Resource, config: Document, warnings: list[str]) -> Document:
    """Return a configuration without its null fields, except those that a custom kind allows. Adds to `warnings`."""
    if not isinstance(resource, CustomKind):
        stripped: Document = _without_null_struct_fields(resource.shape, config)
        return stripped
    config = codec.copy(config)
    nulls = invalid_nulls(resource.tree, config)
    for null in nulls:
        del null.parent[null.name]
    if nulls:
        warnings.append(f"{nulls[0].path}: null was dropped. {REFUSED_BY_KUBERNETES}")
    return config


def _without_null_struct_fields(shape: managedfields.Shape | None, value: Any) -> Any:
    """Return a value without the null fields of its structs. Nulls stay in maps, and where there is no schema."""
    if shape is None:
        return value
    match shape.schema.type, value:
        case "object", dict() if shape.schema.fields:
            return {
                name: _without_null_struct_fields(shape.declared(name), child)
                for name, child in value.items()
                if child is not None
            }
        case "map", dict():
            return {key: _without_null_struct_fields(shape.item, child) for key, child in value.items()}
        case "array", list():
            return [_without_null_struct_fields(shape.item, item) for item in value]
    return value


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
