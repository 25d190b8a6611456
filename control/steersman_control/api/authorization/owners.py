"""Kubernetes' admission plug-in OwnerReferencesPermissionEnforcement, which OpenShift enables.

Owner references make the garbage collector act for their author. So changing them needs the permission to delete the
object, and blocking an owner's deletion needs the permission to update the owner's finalizers.

Source: plugin/pkg/admission/gc/gc_admission.go.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.api.authorization.access import Access, Authorizer
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry, Resource


def problem(
    authorizer: Authorizer,
    kinds: Registry,
    caller: Caller,
    resource: Resource,
    document: Document,
    old: Document | None,
    subresource: str,
) -> str:
    """Return why the caller may not write the document's owner references, or ""."""
    references = _references(document)
    old_references = _references(old) if old is not None else []
    if references == old_references or (resource.qualified, subresource) == ("pods", "status"):
        return ""
    namespace = document["metadata"].get("namespace", "")
    if old is not None:
        deletion = Access("delete", resource.group, resource.plural, namespace, old["metadata"]["name"], subresource)
        if (reason := authorizer.refusal(caller, deletion)) is not None:
            return f"cannot set an ownerRef on a resource you can't delete: {reason}, <nil>"
    if authorizer.refusal(caller, Access("update", "*", "*", subresource="finalizers")) is None:
        return ""
    blocking_uids = {reference.get("uid") for reference in old_references if reference.get("blockOwnerDeletion")}
    for reference in references:
        if not reference.get("blockOwnerDeletion") or reference.get("uid") in blocking_uids:
            continue
        api_version = reference.get("apiVersion", "")
        kind = reference.get("kind", "")
        try:
            owner = kinds.find(api_version=api_version, kind=kind)
        except ApiError as error:
            return (
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion "
                f"{api_version} Kind {kind}: {error.message}"
            )
        scope = namespace if owner.namespaced else ""
        update = Access("update", owner.group, owner.plural, scope, reference.get("name", ""), "finalizers")
        if (reason := authorizer.refusal(caller, update)) is not None:
            return (
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on: "
                f"{reason}, <nil>"
            )
    return ""


def _references(document: Document) -> Sequence[Mapping[str, Any]]:
    return document["metadata"].get("ownerReferences") or []
