"""NamespaceLifecycle admission: rejects objects in missing or terminating namespaces, and protects system
namespaces.
"""

from __future__ import annotations

from steersman.errors import ApiError, Cause, not_found
from steersman_control.admission.chain import CREATE, DELETE, SERVICE_NAMESPACES, Request, View


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE and request.concerns("namespaces") and request.name in SERVICE_NAMESPACES:
        return request.forbidden("this namespace may not be deleted")
    if request.operation != CREATE or not request.resource.namespaced:
        return None
    if view.namespace is None:
        return not_found("namespaces", request.namespace)
    if not _is_terminating(view):
        return None
    refusal = request.forbidden(
        f"unable to create new content in namespace {request.namespace} because it is being terminated",
    )
    refusal.causes = (
        Cause("NamespaceTerminating", f"namespace {request.namespace} is being terminated", "metadata.namespace"),
    )
    return refusal


def _is_terminating(view: View) -> bool:
    assert view.namespace is not None
    return (
        "deletionTimestamp" in view.namespace["metadata"]
        or view.namespace.get("status", {}).get("phase") == "Terminating"
    )
