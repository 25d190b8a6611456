"""Describes a kind for field ownership: its versions, and the fields that each subresource can write."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.fieldset import ANY, Fields
from steersman_control.registry.managedfields.schemas import Shape

_STATUS: Final = fieldset.only("f:status")
_RESIZABLE: Final[Fields] = {ANY: {"f:resources": {}, "f:resizePolicy": {}}}

# The only fields that a write to these subresources can own, by resource and subresource.
_WRITABLE: Final[Mapping[tuple[str, str], Fields]] = {
    ("pods", "ephemeralcontainers"): fieldset.only("f:spec", "f:ephemeralContainers"),
    ("pods", "resize"): {"f:spec": {"f:containers": _RESIZABLE, "f:initContainers": _RESIZABLE, "f:resources": {}}},
    ("certificatesigningrequests.certificates.k8s.io", ""): fieldset.only("f:metadata"),
    ("certificatesigningrequests.certificates.k8s.io", "approval"): {
        "f:metadata": {},
        "f:status": {"f:conditions": {}},
    },
    ("certificatesigningrequests.certificates.k8s.io", "status"): {
        "f:metadata": {},
        "f:status": {"f:certificate": {}},
    },
}


class Version(NamedTuple):
    """Another version of a kind.

    Attributes:
        convert: converts a document from the request's version to this version.
        convert_unpruned: the same, but keeps nulls and the fields that this version lacks.
        convert_back: converts a document from this version to the request's version, without pruning it.
        replicas_path: the field that the scale subresource writes.
    """

    shape: Shape
    convert: Callable[[Document], Awaitable[Document]]
    convert_unpruned: Callable[[Document], Awaitable[Document]]
    convert_back: Callable[[Document], Awaitable[Document]]
    replicas_path: tuple[str, ...] = ()


async def _unconverted(document: Document) -> Document:
    return document


@dataclass(frozen=True)
class Kind:
    """The kind that is written, at the version of the request.

    Attributes:
        resource: the qualified name of the resource, such as "deployments.apps".
        has_status: whether the kind has a status subresource. If so, only writes to it can own status fields.
        status_metadata: the metadata fields that the status subresource can also change.
        replicas_path: the field that the scale subresource writes.
        others: the other served versions that have managedFields entries.
    """

    api_version: str
    shape: Shape
    resource: str = ""
    has_status: bool = False
    status_metadata: tuple[str, ...] = ()
    replicas_path: tuple[str, ...] = ()
    others: Mapping[str, Version] = field(default_factory=dict)

    def version(self, api_version: str) -> Version | None:
        """Return the request's version or another one. None means that the version is no longer served."""
        if api_version == self.api_version:
            return Version(self.shape, _unconverted, _unconverted, _unconverted, self.replicas_path)
        return self.others.get(api_version)

    def writable(self, fields: Fields, subresource: str) -> Fields:
        """Return the subset of `fields` that a write to this subresource can change."""
        writable = _WRITABLE.get((self.resource, subresource))
        if writable is not None:
            return fieldset.within(fields, writable)
        if subresource == "status":
            return fieldset.within(fields, _status_fields(self.status_metadata))
        if self.has_status and "f:status" in fields:
            return fieldset.without(fields, _STATUS)
        return fields


@cache
def _status_fields(metadata_names: tuple[str, ...]) -> Fields:
    """Return the fields that a status update can change."""
    fields = _STATUS
    for name in metadata_names:
        fields = fieldset.union(fields, fieldset.only("f:metadata", f"f:{name}"))
    return fields
