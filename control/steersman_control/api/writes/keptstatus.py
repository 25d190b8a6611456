"""Creates a custom resource together with its status, for an undo, a restore or a migration.

An operator's status can be its only record of which replica has the newest data. With a second write for the status,
the operator could act on the object before that write. So a create request with the annotation `KEEP_STATUS` stores both
in one revision. It needs the permission to write the status, and passes the status's validation, webhooks and policies.
"""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.backups.savedobjects import KEEP_STATUS
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.registry.fielderrors import ErrorList


def take(resource: Resource, document: Document) -> Any:
    """Remove the annotation from a new object. Return the status to keep, or None if an ordinary create is enough."""
    annotations = document["metadata"].get("annotations", {})
    if KEEP_STATUS not in annotations:
        return None
    is_requested = annotations.pop(KEEP_STATUS) == "true"
    if not annotations:
        del document["metadata"]["annotations"]
    if is_requested and resource.is_custom and not resource.status_is_data:
        return document.get("status")
    return None


def require_permission(context: ApiContext, caller: Caller, resource: Resource, document: Document) -> None:
    """Raise ApiError Forbidden unless the caller may patch or update the object's status."""
    target = resource, document["metadata"].get("namespace", ""), document["metadata"].get("name", ""), "status"
    try:
        context.require(caller, "patch", *target)
    except ApiError:
        try:
            context.require(caller, "update", *target)
        except ApiError as error:
            reason = "Without its status, its operator could discard data: ask a user who has this permission"
            raise ApiError(error.reason, f"{error.message}. {reason}") from None


def add(resource: Resource, document: Document, status: Any) -> Document:
    """Put a status into an object that is ready to be stored. Return the object as it was. Raises ApiError Invalid."""
    without_status = dict(document)
    document["status"] = status
    errors = ErrorList()
    resource.validate_status(document, without_status, errors)
    errors.refuse(resource.kind, document["metadata"]["name"], resource.group)
    return without_status
