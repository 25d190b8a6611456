"""Patch requests, as plans (see `engine` and `plans`).

JSON, merge and strategic patches differ only in how they derive the new document from the current one. The result is
then handled as an update. The module `apply` has server-side apply.
"""

from __future__ import annotations

from typing import Final

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext
from steersman_control.api.reads.objects import check_namespace, unknown_subresource
from steersman_control.api.writes import keptsettings
from steersman_control.api.writes.allocation import Allocator
from steersman_control.api.writes.apply import Applying
from steersman_control.api.writes.engine import Keys, Plan
from steersman_control.api.writes.plans import answering_scale, require_stored
from steersman_control.ca.identity import Caller
from steersman_control.registry.patches import json_patch

_FORMATS: Final = {pb.PatchRequest.JSON: "json", pb.PatchRequest.MERGE: "merge", pb.PatchRequest.STRATEGIC: "strategic"}


class Patch(Applying):
    """Change parts of an object, or of its status or scale."""

    def __init__(self, context: ApiContext, allocator: Allocator, request: pb.PatchRequest, caller: Caller) -> None:
        super().__init__(context, allocator, request.options, caller)
        self._request = request
        self._resource = context.resource(request.type)

    def keys(self) -> Keys:
        request = self._request
        return self._keys(self._resource, request.namespace, request.name)

    async def plan(self) -> Plan:
        request, resource = self._request, self._context.registry.current(self._resource)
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
        if keptsettings.holds_settings(resource, old):
            patch, _ = registry.parse_value(request.patch, self._mode)
            warnings += keptsettings.keep(old, document, keptsettings.named_by(patch))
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
