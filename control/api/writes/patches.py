"""Patches and server-side apply, as plans (see `engine` and `plans`).

The four kinds of patch differ only in how they derive the new document from the current one; the result is then handled
as an update. Only server-side apply can create a missing object, and it computes its own managedFields.
"""

from __future__ import annotations

from typing import Any, Final

from control import registry
from control.api import conversion
from control.api.context import ApiContext
from control.api.reads.objects import check_namespace, unknown_subresource
from control.api.writes import builtin_definitions
from control.api.writes.allocation import Allocator
from control.api.writes.engine import Keys, Plan
from control.api.writes.parameters import UNNAMED, named_in
from control.api.writes.plans import Change, answering_scale, require_stored
from control.ca.identity import Caller
from control.registry import Resource, codec, managedfields
from control.registry.fielderrors import format_value
from control.registry.patches import json_patch
from control.registry.strategy import STALE
from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.errors import ApiError, bad_request, conflict, not_found
from steersman.v1 import objects_pb2 as pb

_FORMATS: Final = {pb.PatchRequest.JSON: "json", pb.PatchRequest.MERGE: "merge", pb.PatchRequest.STRATEGIC: "strategic"}
SCALE_VERSION: Final = "autoscaling/v1"


class _Applying(Change):
    """Server-side apply of a configuration to an object that may be absent."""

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
        config, warnings = codec.parse(body, self._mode)
        _check_type(resource, config, subresource)
        if subresource == "scale":
            config = _parent_config(resource, config)
        elif "metadata" not in config:
            config["metadata"] = {}
        problems = managedfields.errors(resource.shape, config)
        if problems:
            kind = f"{resource.group}/{resource.version}, Kind={resource.kind}"
            raise bad_request(
                f"failed to create typed patch object ({namespace}/{name}; {kind}): {managedfields.message_of(problems)}"
            )
        if (config["metadata"] or {}).get("managedFields") is not None:
            raise bad_request("metadata.managedFields must be nil")
        resource.normalize(config, registry.IGNORE, partial=True)
        _set_identity(resource, config, namespace, name)
        if current is None:
            live: Document = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {}}
        else:
            live = await conversion.document_of(resource, current)
            force = force or builtin_definitions.is_built_in(resource, live)
        document, entries = await self._managed_fields.applied(resource, live, config, subresource, force=force)
        document = codec.copy(document)
        resource.normalize_and_default(document, registry.IGNORE)
        if current is not None:
            plan = await self.changed(resource, current, live, document, warnings, subresource, entries)
            return answering_scale(resource, plan) if subresource == "scale" else plan
        if document["metadata"].get("resourceVersion"):
            raise conflict(resource.plural, name, STALE, group=resource.group)
        if uid := document["metadata"].get("uid"):
            raise ApiError(
                "Conflict",
                f"uid mismatch: the provided object specified uid {uid}, and no existing object was found",
                kind=resource.plural,
                name=name,
                group=resource.group,
            )
        return await self.created(resource, document, warnings, entries)


class ServerSideApply(_Applying):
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


class Patch(_Applying):
    """Change parts of an object, or of its status or scale."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.PatchRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._resource = context.resource(request.type)

    def keys(self) -> Keys:
        request = self._request
        return self._keys(self._resource, request.namespace, request.name)

    async def plan(self) -> Plan:
        request, resource = self._request, self._resource
        require_stored(resource)
        if "patch" not in resource.verbs:
            raise ApiError("MethodNotAllowed", f"{resource.qualified} cannot be patched")
        if not request.name:
            raise bad_request(f"specify the name of the {resource.singular} to patch")
        check_namespace(resource, request.namespace)
        if request.subresource not in ("", *resource.subresources):
            raise unknown_subresource(resource, request.name, request.subresource)
        if request.format == pb.PatchRequest.APPLY:
            return await self.applied(
                resource,
                request.namespace,
                request.name,
                request.patch,
                subresource=request.subresource,
                force=request.force,
            )
        format_name = _FORMATS.get(request.format)
        if format_name is None:
            raise bad_request("the patch's format must be JSON, MERGE, STRATEGIC or APPLY")
        self._managed_fields.check("PatchOptions", force=request.force)
        self._context.require(self._caller, "patch", resource, request.namespace, request.name, request.subresource)
        current = await self._present(resource, request.namespace, request.name)
        old = await conversion.document_of(resource, current)
        if request.subresource == "scale":
            scale = _patched_scale(registry.to_scale(resource, old), request.patch, format_name, self._mode)
            plan = await self.changed(
                resource, current, old, registry.from_scale(resource, old, scale), [], request.subresource
            )
            return answering_scale(resource, plan)
        document, warnings = registry.apply_patch(resource, old, request.patch, format_name, self._mode)
        return await self.changed(resource, current, old, document, warnings, request.subresource)


def _patched_scale(scale: Document, patch: bytes, format_name: str, mode: str) -> Document:
    """Apply a patch to a Scale. A Scale has no lists to merge, so a strategic patch is a merge patch."""
    value, _ = registry.parse_value(patch, mode)
    if format_name != "json" and not isinstance(value, dict):
        raise bad_request(f"a {format_name} patch must be a JSON object")
    patched = json_patch(scale, value) if format_name == "json" else merge_patch(scale, value)
    if not isinstance(patched, dict):
        raise bad_request("the result of patching the Scale is not a JSON object")
    if format_name == "strategic":
        # Treat the result as a Scale, whatever kind the patch names. Ansible's k8s_scale relies on this.
        patched = {**patched, "apiVersion": scale["apiVersion"], "kind": scale["kind"]}
    return patched


def _check_type(resource: Resource, config: Document, subresource: str) -> None:
    """Raise ApiError 400 if an apply configuration's kind or version differs from the request's."""
    actual = codec.type_of(config)
    expected = (SCALE_VERSION, "Scale") if subresource == "scale" else (resource.api_version, resource.kind)
    if actual[1] != expected[1]:
        raise bad_request(f"invalid object type: {actual[0]}, Kind={actual[1]}")
    if actual[0] != expected[0]:
        raise bad_request(
            f"Incorrect version specified in apply patch. Specified patch version: {actual[0]}, expected: {expected[0]}"
        )


def _parent_config(resource: Resource, scale: Document) -> Document:
    """Convert an applied Scale to a configuration of the scaled object. Raises ApiError 400."""
    spec = scale.get("spec")
    replicas = spec.get("replicas") if isinstance(spec, dict) else None
    if type(replicas) is not int:
        raise bad_request(f"spec.replicas: expected numeric (int or float), got {format_value(replicas)}")
    config: Any = replicas
    for name in reversed(resource.scale_paths.spec):
        config = {name: config}
    return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {}, **config}


def _set_identity(resource: Resource, config: Document, namespace: str, name: str) -> None:
    """Give a configuration the request's namespace and name. Raises ApiError 400 if it has different ones."""
    metadata = config["metadata"]
    config_name = metadata.get("name") or name
    if config_name != name:
        raise bad_request(f"the name of the object ({config_name}) does not match the name on the URL ({name})")
    metadata["name"] = name
    resource.set_namespace(config, namespace)
