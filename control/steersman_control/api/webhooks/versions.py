"""A request in another version of its kind: webhooks and policies see objects in a version that their rules name.

Their changes are converted back. An object that belongs to a subresource (a Scale, an Eviction) has one version.
"""

from __future__ import annotations

import msgspec

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.admission import Request
from steersman_control.api import conversion
from steersman_control.registry import Registry, Resource
from steersman_control.registry.custom.kinds import CustomKind


def equivalents(kinds: Registry, resource: Resource) -> tuple[Resource, ...]:
    """Return the other resources that serve the same objects: other versions, and for Events the other group."""
    return tuple(other for other in kinds.resources if other.prefix == resource.prefix and other is not resource)


async def seen_as(request: Request, target: Resource) -> Request:
    """Return the request with its objects converted to `target`. Raises ApiError if they cannot be converted."""
    resource = request.resource
    if target is resource or request.kind.kind != resource.kind:
        return request
    document, old = [
        None if original is None else await conversion.convert_version(original, resource, target)
        for original in (request.document, request.old)
    ]
    return msgspec.structs.replace(request, resource=target, document=document, old=old)


async def change(request: Request, versioned: Request, document: Document) -> None:
    """Convert `document` back from the version of `versioned`, and make it the request's object. Raises ApiError."""
    if request.kind.kind == request.resource.kind:
        resource = request.resource
        document = await conversion.convert_version(document, versioned.resource, resource)
        if isinstance(resource, CustomKind):
            request.warnings += resource.default_patched(document)
        else:
            resource.normalize_and_default(document, registry.IGNORE)
    request.document = document


def prune(request: Request) -> None:
    """Drop the unknown fields that `change` has kept in a custom resource for later webhooks. Raises ApiError 500."""
    if request.document is None or not request.resource.is_custom or request.kind.kind != request.resource.kind:
        return
    try:
        request.resource.normalize_and_default(request.document, registry.IGNORE)
    except ApiError as error:
        message = f"Internal error occurred: an admission webhook returned an invalid patch: {error}"
        raise ApiError("InternalError", message) from None
