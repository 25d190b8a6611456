"""Validation that several requests share: the name of the target object, and numeric parameters.

Numbers travel to the leader as 64-bit integers; a longer one is the client's mistake, and refused as such.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from control.registry import Resource
from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb

MAX_INT64: Final = (1 << 63) - 1
DEFAULT_NAMESPACE: Final = "default"
UNNAMED: Final = "cannot use generateName with apply: set metadata.name"


def posted_to(request: pb.CreateRequest, metadata: Mapping[str, Any]) -> tuple[str, str]:
    """Namespace and name of the object whose subresource a document is posted to: the request's, else the document's.

    The audit log and network monitoring see only the request, so a document must not name another. Raises
    ApiError 400.
    """
    found = []
    for field, own in (("namespace", request.namespace), ("name", request.name)):
        given = metadata.get(field) or ""
        if not isinstance(given, str):
            raise bad_request(f"metadata.{field} must be a string")
        if own and given and own != given:
            raise bad_request(f"the {field} of the provided object does not match the {field} sent on the request")
        found.append(own or given)
    namespace, name = found
    return namespace or DEFAULT_NAMESPACE, name


def named_in(resource: Resource, metadata: Mapping[str, Any], namespace: str, missing: str) -> tuple[str, str]:
    """Namespace and name of the object that a document is about; `namespace`: where the document names none.

    Raises:
        ApiError: 400, a name is missing (`missing` says why one is needed) or is not a string.
    """
    name, given = metadata.get("name"), metadata.get("namespace") or ""
    if not isinstance(name, str) or not name:
        raise bad_request(f"metadata.name: Required value: {missing}")
    if not isinstance(given, str):
        raise bad_request("metadata.namespace must be a string")
    return (given or namespace or DEFAULT_NAMESPACE) if resource.namespaced else "", name


def revision_of(text: str, field: str) -> int:
    """A resourceVersion that a document holds. Raises ApiError 400."""
    if text.isascii() and text.isdecimal() and len(text) < 20 and (revision := int(text)) <= MAX_INT64:
        return revision
    raise bad_request(f"{field} must be a number, not {text[:64]!r}")
