"""Typed views of what every Kubernetes object has (meta/v1).

A view is an immutable struct with the fields that Steersman's own code reads. `steersman.models` has complete, mutable
classes. A view that a client has read keeps its JSON, so writing the view back preserves all other fields.
Attributes are snake_case, JSON arrays are tuples, and an absent field has its default.
`decode` raises `msgspec.ValidationError` with the JSON path of an invalid value.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, ClassVar, Self

import msgspec
from msgspec import Struct, field

import steersman.types._origin as origins


class View(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    """Base of every typed view."""

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        """Decode a JSON document."""
        return _decoder(cls).decode(data)

    @classmethod
    def decode_all(cls, data: bytes | str) -> tuple[Self, ...]:
        """Decode a JSON array of documents."""
        return _decoder(tuple[cls, ...]).decode(data)  # type: ignore[valid-type]

    @classmethod
    def from_dict(cls, document: dict[str, Any]) -> Self:
        """Create a view from a parsed JSON document."""
        return msgspec.convert(document, cls)

    def to_dict(self) -> dict[str, Any]:
        """The document, without the fields that have their defaults."""
        return msgspec.to_builtins(self)

    def encode(self) -> bytes:
        """The document as JSON, without the fields that have their defaults."""
        return msgspec.json.encode(self)


@lru_cache(maxsize=2048)  # some view classes are created at run time
def _decoder(cls: Any) -> Any:
    return msgspec.json.Decoder(cls)


class OwnerReference(View, frozen=True):
    """A reference to an object's owner. `controller` is true for at most one owner."""

    api_version: str
    kind: str
    name: str
    uid: str
    controller: bool = False
    block_owner_deletion: bool = False


class ObjectMeta(View, frozen=True):
    """An object's metadata. Times are RFC 3339 strings."""

    name: str = ""
    generate_name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    generation: int = 0
    creation_timestamp: str = ""
    deletion_timestamp: str | None = None
    deletion_grace_period_seconds: int | None = None
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    owner_references: tuple[OwnerReference, ...] = ()
    finalizers: tuple[str, ...] = ()

    @property
    def revision(self) -> int:
        """The revision of the last write; 0 for an object that was never stored."""
        return int(self.resource_version or 0)

    @property
    def controller(self) -> OwnerReference | None:
        """The owner that manages this object, if one does."""
        for owner in self.owner_references:
            if owner.controller:
                return owner
        return None


class _WithOrigin(View, frozen=True, kw_only=True):
    """Holds an `Origin` in a field, because `msgspec.structs.replace` copies nothing else."""

    _origin: Any = field(default=None, name="_origin")


class KubeObject(_WithOrigin, frozen=True):
    """Base of the views of whole objects. `API_VERSION` and `KIND` say which kind it views."""

    API_VERSION: ClassVar[str] = ""
    KIND: ClassVar[str] = ""
    PLURAL: ClassVar[str] = ""
    NAMESPACED: ClassVar[bool] = True

    metadata: ObjectMeta = field(default_factory=ObjectMeta)

    @property
    def name(self) -> str:
        """The object's `metadata.name`."""
        return self.metadata.name

    @property
    def namespace(self) -> str:
        """The object's `metadata.namespace`, which is empty for cluster-scoped kinds."""
        return self.metadata.namespace

    @property
    def uid(self) -> str:
        """The object's `metadata.uid`."""
        return self.metadata.uid

    @property
    def key(self) -> str:
        """The object's key within its kind: "namespace/name", or "name" for cluster-scoped kinds."""
        return f"{self.metadata.namespace}/{self.metadata.name}" if self.metadata.namespace else self.metadata.name

    @property
    def deleting(self) -> bool:
        """Whether the object is terminating: finalizers or a grace period delay its deletion."""
        return self.metadata.deletion_timestamp is not None

    def to_dict(self) -> dict[str, Any]:
        """Return the document, with apiVersion and kind. If a client read the view, no field is lost."""
        return {"apiVersion": self.API_VERSION, "kind": self.KIND, **self._document()}

    def _document(self) -> dict[str, Any]:
        if not isinstance(self._origin, origins.Origin):
            return msgspec.to_builtins(self)
        source = msgspec.json.decode(self._origin.json)
        source.get("metadata", {}).pop("managedFields", None)  # an update keeps them, and an apply rejects them
        return origins.overlay(source, self.decode(self._origin.json), self)

    def encode(self) -> bytes:
        """The document as JSON, with apiVersion and kind."""
        return msgspec.json.encode(self.to_dict())


class PartialObject(KubeObject, frozen=True):
    """Any kind's metadata: for code that treats all kinds alike, as garbage collection does."""

    api_version: str = ""
    kind: str = ""

    def to_dict(self) -> dict[str, Any]:
        return self._document()


class LabelSelectorRequirement(View, frozen=True):
    """One set-based requirement; operator is In, NotIn, Exists or DoesNotExist."""

    key: str
    operator: str
    values: tuple[str, ...] = ()


class LabelSelector(View, frozen=True):
    """A selector as it is written inside objects; `steersman.selectors` matches it."""

    match_labels: dict[str, str] = field(default_factory=dict)
    match_expressions: tuple[LabelSelectorRequirement, ...] = ()


class Condition(View, frozen=True):
    """A condition in a status; `status` is "True", "False" or "Unknown"."""

    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_transition_time: str = ""
    last_heartbeat_time: str = ""
    last_probe_time: str | None = None
    last_update_time: str = ""
    observed_generation: int = 0
