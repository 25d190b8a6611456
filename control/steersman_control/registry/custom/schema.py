"""Prunes and defaults custom resources according to their structural schema.

A CRD's OpenAPI v3 schema must be structural (KEP 1979): each node declares its type once, outside allOf, anyOf, oneOf
and not, which may only restrict values. `structural_problems` checks this, and `StructuralSchema.of` builds the tree.

Pruning drops unknown fields. Defaulting sets missing fields, and replaces a null in a non-nullable field. Both work in
place and return whether they changed anything, so that an unchanged stored object can be served without re-encoding.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

import msgspec

from steersman.errors import too_large
from steersman_control.registry.codec import DOCUMENT_LIMIT
from steersman_control.registry.custom.embedded import prune_metadata
from steersman_control.registry.custom.structural import DEPTH_LIMIT
from steersman_control.registry.fielderrors import at
from steersman_control.registry.schemas import META, Field, Schema, published

Json = Mapping[str, Any]
IMPLICIT: Final = frozenset(("apiVersion", "kind", "metadata"))  # fields that every root or embedded resource has


class _AppliedDefaults:
    """Tracks the defaults set in one document. Their total size is limited, because every list item gets a copy."""

    def __init__(self) -> None:
        self.replaced: list[tuple[Any, str | int, bool]] = []  # parent, key, and whether the default replaced a null
        self._size = 0

    def put(self, parent: Any, key: str | int, default: bytes) -> None:
        """Set a default value.

        If the defaults exceed the object size limit, remove all of them and raise ApiError 413.
        """
        self._size += len(default) + (len(key) + len('"":') if isinstance(key, str) else 0)
        if self._size > DOCUMENT_LIMIT:
            self._undo()
            raise too_large(
                f"after defaulting, the object is larger than {DOCUMENT_LIMIT} bytes: use fewer list items, or "
                "smaller defaults in the CustomResourceDefinition"
            )
        self.replaced.append((parent, key, isinstance(key, int) or key in parent))
        parent[key] = msgspec.json.decode(default)

    def _undo(self) -> None:
        for parent, key, was_null in reversed(self.replaced):
            if was_null:
                parent[key] = None
            else:
                del parent[key]


@dataclass(eq=False)
class StructuralSchema:
    """One node of a structural schema.

    Attributes:
        raw: the node as the CRD has it.
        extra: additionalProperties, the schema of a map's values. True allows any value.
    """

    raw: Json
    properties: dict[str, StructuralSchema] = field(default_factory=dict)
    items: StructuralSchema | None = None
    extra: StructuralSchema | bool | None = None

    @staticmethod
    def of(raw: Json, depth: int = 0) -> StructuralSchema:
        """Read a schema that has no structural problems."""
        schema = StructuralSchema(raw)
        if depth > DEPTH_LIMIT:
            return schema
        schema.properties = {
            name: StructuralSchema.of(child, depth + 1)
            for name, child in (raw.get("properties") or {}).items()
            if isinstance(child, dict)
        }
        if isinstance(raw.get("items"), dict):
            schema.items = StructuralSchema.of(raw["items"], depth + 1)
        extra = raw.get("additionalProperties")
        if isinstance(extra, dict):
            schema.extra = StructuralSchema.of(extra, depth + 1)
        elif extra is True:
            schema.extra = True
        return schema

    @property
    def type(self) -> str:
        return str(self.raw.get("type", ""))

    @property
    def preserves_unknown(self) -> bool:
        return self.raw.get("x-kubernetes-preserve-unknown-fields") is True

    @property
    def int_or_string(self) -> bool:
        return self.raw.get("x-kubernetes-int-or-string") is True

    @property
    def embedded(self) -> bool:
        return self.raw.get("x-kubernetes-embedded-resource") is True

    @property
    def nullable(self) -> bool:
        return self.raw.get("nullable") is True

    @property
    def list_type(self) -> str:
        return str(self.raw.get("x-kubernetes-list-type", ""))

    @property
    def list_keys(self) -> tuple[str, ...]:
        return tuple(self.raw.get("x-kubernetes-list-map-keys") or ())

    @property
    def rules(self) -> list[dict[str, Any]]:
        return list(self.raw.get("x-kubernetes-validations") or ())

    def children(self) -> Iterator[StructuralSchema]:
        yield from self.properties.values()
        if self.items is not None:
            yield self.items
        if isinstance(self.extra, StructuralSchema):
            yield self.extra

    @cached_property
    def has_defaults(self) -> bool:
        """Whether this node or a descendant has a default."""
        return "default" in self.raw or any(child.has_defaults for child in self.children())

    @cached_property
    def has_rules(self) -> bool:
        """Whether this node or a descendant has CEL rules."""
        return bool(self.rules) or any(child.has_rules for child in self.children())

    # --- pruning and defaulting ---

    def prune(
        self, value: Any, path: str, unknown: list[str], *, root: bool = False, preserve_unknown: bool = False
    ) -> bool:
        """Drop unknown fields and disallowed nulls in place. Return whether anything was dropped.

        The paths of unknown fields are added to `unknown`. `preserve_unknown` is inherited from an enclosing list.
        """
        preserve_unknown = preserve_unknown or self.preserves_unknown
        changed = False
        if isinstance(value, dict):
            if self.embedded and not root:
                changed = prune_metadata(value, path, unknown)
            for name in list(value):
                if name in IMPLICIT and (root or self.embedded):
                    continue
                child = self.properties.get(name) or self.extra
                if isinstance(child, StructuralSchema):
                    if value[name] is None and not child.nullable and "default" not in child.raw:
                        del value[name]
                        changed = True
                    else:
                        changed |= child.prune(value[name], at(path, name), unknown)
                elif child is None and not preserve_unknown:
                    unknown.append(at(path, name))
                    del value[name]
                    changed = True
        elif isinstance(value, list) and self.items is not None:
            for index, item in enumerate(value):
                changed |= self.items.prune(item, at(path, index), unknown, preserve_unknown=preserve_unknown)
        return changed

    def fill(self, value: Any) -> bool:
        """Fill in defaults, in place; return whether anything changed.

        Raises:
            ApiError: 413, the defaults alone are larger than an object may be. The value is left as it was.
        """
        if not self.has_defaults:
            return False
        applied = _AppliedDefaults()
        self.fill_below(value, applied)
        return bool(applied.replaced)

    def fill_below(self, value: Any, applied: _AppliedDefaults) -> None:
        """The recursive part of `fill`."""
        if isinstance(value, dict):
            for name, child in self._with_defaults:
                if "default" in child.raw and (name not in value or (value[name] is None and not child.nullable)):
                    applied.put(value, name, child.encoded_default)
                if name in value:
                    child.fill_below(value[name], applied)
            if isinstance(self.extra, StructuralSchema):
                self.extra.fill_members(value, value, applied)
        elif isinstance(value, list) and self.items is not None:
            self.items.fill_members(value, range(len(value)), applied)

    def fill_members(self, parent: Any, keys: Iterable[Any], applied: _AppliedDefaults) -> None:
        """Set defaults in the items of a list or map. `self` is the items' schema."""
        if not self.has_defaults:
            return
        for key in keys:
            if parent[key] is None and "default" in self.raw and not self.nullable:
                applied.put(parent, key, self.encoded_default)
            self.fill_below(parent[key], applied)

    @cached_property
    def _with_defaults(self) -> list[tuple[str, StructuralSchema]]:
        return [(name, child) for name, child in self.properties.items() if child.has_defaults]

    @cached_property
    def encoded_default(self) -> bytes:
        return msgspec.json.encode(self.raw["default"])

    def default_of(self, name: str) -> Any:
        """Return a property's default with nested defaults applied, or None if it has no default."""
        child = self.properties.get(name)
        if child is None or "default" not in child.raw:
            return None
        parent: dict[str, Any] = {}
        StructuralSchema({}, {name: child}).fill(parent)
        return parent[name]

    # --- conversion for merging and managed fields ---

    def to_schema(self, definition: str = "") -> Schema:
        """Convert this node to the `Schema` type that built-in kinds use. `definition` is given only for the root."""
        if self.int_or_string:
            return Schema("int-or-string")
        if self.type == "array":
            return Schema(
                "array",
                item=self.items.to_schema() if self.items is not None else Schema("any"),
                list_type=self.list_type,
                list_keys=self.list_keys,
                key_defaults={
                    name: self.items.properties[name].raw["default"]
                    for name in self.list_keys
                    if self.items is not None
                    and name in self.items.properties
                    and "default" in self.items.properties[name].raw
                },
            )
        if self.type == "object" or definition:
            atomic = self.raw.get("x-kubernetes-map-type") == "atomic"
            if isinstance(self.extra, StructuralSchema):
                return Schema("map", item=self.extra.to_schema(), atomic=atomic)
            fields = {name: Field(child.to_schema()) for name, child in self.properties.items()}
            if definition or self.embedded:
                fields |= {
                    "apiVersion": Field(Schema("string")),
                    "kind": Field(Schema("string")),
                    "metadata": Field(published().schema(META + "ObjectMeta")),
                }
            return Schema(
                "object", definition, fields=fields, atomic=atomic, open=self.preserves_unknown or self.extra is True
            )
        return (
            Schema(self.type)
            if self.type in ("string", "boolean", "integer", "number")
            else Schema(self.type or "any", open=True)
        )
