"""Validation that several requests share: the name of the target object, and numeric parameters.

Numbers travel to the leader as 64-bit integers; a longer one is the client's mistake, and refused as such.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control.registry import Resource

MAX_INT64: Final = (1 << 63) - 1
DEFAULT_NAMESPACE: Final = "default"
UNNAMED: Final = "cannot use generateName with apply: set metadata.name"

PROPAGATION: Final = {
    "": pb.DeleteRequest.PROPAGATION_UNSPECIFIED,
    "Background": pb.DeleteRequest.BACKGROUND,
    "Foreground": pb.DeleteRequest.FOREGROUND,
    "Orphan": pb.DeleteRequest.ORPHAN,
}


def posted_to(request: pb.CreateRequest, metadata: Mapping[str, Any]) -> tuple[str, str]:
    """Return the namespace and name that a subresource request targets. They default to the document's.

    The audit log and network monitoring see only the request, so a document must not name another. Raises
    ApiError 400.
    """
    values = []
    for field, in_request in (("namespace", request.namespace), ("name", request.name)):
        in_document = metadata.get(field) or ""
        if not isinstance(in_document, str):
            raise bad_request(f"metadata.{field} must be a string")
        if in_request and in_document and in_request != in_document:
            raise bad_request(f"the {field} of the provided object does not match the {field} sent on the request")
        values.append(in_request or in_document)
    namespace, name = values
    return namespace or DEFAULT_NAMESPACE, name


def named_in(resource: Resource, metadata: Mapping[str, Any], namespace: str, missing: str) -> tuple[str, str]:
    """Return the namespace and name in a document's metadata. `namespace` is the default.

    Raises:
        ApiError: 400, a name is missing (`missing` says why one is needed) or is not a string.
    """
    name, in_document = metadata.get("name"), metadata.get("namespace") or ""
    if not isinstance(name, str) or not name:
        raise bad_request(f"metadata.name: Required value: {missing}")
    if not isinstance(in_document, str):
        raise bad_request("metadata.namespace must be a string")
    return (in_document or namespace or DEFAULT_NAMESPACE) if resource.namespaced else "", name


def revision_of(text: str, field: str) -> int:
    """Parse a resourceVersion. Raises ApiError 400."""
    if text.isascii() and text.isdecimal() and len(text) < 20 and (revision := int(text)) <= MAX_INT64:
        return revision
    raise bad_request(f"{field} must be a number, not {text[:64]!r}")
