"""A request in another version of its kind: webhooks and policies see objects in a version that their rules name.

What they change there is converted back. An object that belongs to a subresource (a Scale, an Eviction) has one
version.
"""

from __future__ import annotations

import msgspec

from control import registry
from control.admission import Request
from control.api import conversion
from control.registry import Document, Registry, Resource


def equivalents(kinds: Registry, resource: Resource) -> tuple[Resource, ...]:
    """The other resources that show the same objects: further versions, and for Events the other group."""
    return tuple(one for one in kinds.resources if one.prefix == resource.prefix and one is not resource)


async def seen_as(request: Request, target: Resource) -> Request:
    """The same request, its objects as another resource shows them. Raises ApiError: they cannot be converted."""
    resource = request.resource
    if target is resource or request.kind.kind != resource.kind:
        return request
    document, old = [
        None if one is None else await conversion.convert_version(one, resource, target)
        for one in (request.document, request.old)
    ]
    return msgspec.structs.replace(request, resource=target, document=document, old=old)


async def change(request: Request, seen: Request, document: Document) -> None:
    """Make `document`, in the version of `seen`, the object of `request`. Raises ApiError."""
    if request.kind.kind == request.resource.kind:
        document = await conversion.convert_version(document, seen.resource, request.resource)
        request.resource.normalize_and_default(document, registry.IGNORE)
    request.document = document
