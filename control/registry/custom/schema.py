"""Structural schemas: the trees by which custom resources are pruned, filled in and checked.

A CRD's schema is OpenAPI v3 with a rule that makes it walkable (KEP 1979): each node declares its type once, outside of
allOf, anyOf, oneOf and not, which may only narrow values. `StructuralSchema.of` reads one; `structural_problems` says
where one breaks the rule.

Pruning drops what the schema does not know, defaulting fills in what is left out (and replaces a null where null is
not allowed); both change a document in place and return whether they did, so that stored documents, which mostly need
neither, can be handed on as bytes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

import msgspec

from control.registry.codec import DOCUMENT_LIMIT
from control.registry.custom.embedded import prune_metadata
from control.registry.custom.structural import DEPTH_LIMIT
from control.registry.fielderrors import at
from control.registry.schemas import META, Field, Schema, published
from steersman.errors import too_large

Json = Mapping[str, Any]
IMPLICIT: Final = frozenset(("apiVersion", "kind", "metadata"))  # of a resource, at its root or embedded


class _Filling:
    """The defaults put into one document. A default is copied into every item of a list, so their size is counted."""

    def __init__(self) -> None:
        self.replaced: list[tuple[Any, str | int, bool]] = []  # holder, key, and whether a null was there
        self._size = 0

    def put(self, holder: Any, key: str | int, default: bytes) -> None:
        """Set a default value.

        Raises ApiError 413 when the defaults no longer fit in an object, after taking all of them out again.
        """
        self._size += len(default) + (len(key) + len('"":') if isinstance(key, str) else 0)
        if self._size > DOCUMENT_LIMIT:
            self._undo()
            raise too_large(
                f"after defaulting, the object is larger than {DOCUMENT_LIMIT} bytes: use fewer list items, or "
                "smaller defaults in the CustomResourceDefinition"
            )
        self.replaced.append((holder, key, isinstance(key, int) or key in holder))
        holder[key] = msgspec.json.decode(default)

    def _undo(self) -> None:
        for holder, key, was_null in reversed(self.replaced):
            if was_null:
                holder[key] = None
            else:
                del holder[key]


@dataclass(eq=False)
class StructuralSchema:
    """One node of a structural schema.

    Attributes:
        raw: the node as the CRD has it.
        extra: of maps the members' schema; True: any members.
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
            name: StructuralSchema.of(inner, depth + 1)
            for name, inner in (raw.get("properties") or {}).items()
            if isinstance(inner, dict)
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
    def preserves(self) -> bool:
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

    def below(self) -> Iterator[StructuralSchema]:
        """The node's direct children."""
        yield from self.properties.values()
        if self.items is not None:
            yield self.items
        if isinstance(self.extra, StructuralSchema):
            yield self.extra

    @cached_property
    def has_defaults(self) -> bool:
        """Whether anything here or below has a default."""
        return "default" in self.raw or any(place.has_defaults for place in self.below())

    @cached_property
    def has_rules(self) -> bool:
        """Whether anything here or below has CEL rules."""
        return bool(self.rules) or any(place.has_rules for place in self.below())

    # --- pruning and defaulting ---

    def prune(self, value: Any, path: str, unknown: list[str], *, root: bool = False, keep: bool = False) -> bool:
        """Drop unknown fields, whose paths go to `unknown`, and nulls where none is allowed, in place.

        `keep`: the enclosing list preserves unknown fields in its members. Returns whether anything was dropped.
        """
        keep = keep or self.preserves
        changed = False
        if isinstance(value, dict):
            if self.embedded and not root:
                changed = prune_metadata(value, path, unknown)
            for name in list(value):
                if name in IMPLICIT and (root or self.embedded):
                    continue
                place = self.properties.get(name) or self.extra
                if isinstance(place, StructuralSchema):
                    if value[name] is None and not place.nullable and "default" not in place.raw:
                        del value[name]
                        changed = True
                    else:
                        changed |= place.prune(value[name], at(path, name), unknown)
                elif place is None and not keep:
                    unknown.append(at(path, name))
                    del value[name]
                    changed = True
        elif isinstance(value, list) and self.items is not None:
            for index, inner in enumerate(value):
                changed |= self.items.prune(inner, at(path, index), unknown, keep=keep)
        return changed

    def fill(self, value: Any) -> bool:
        """Fill in defaults, in place; return whether anything changed.

        Raises:
            ApiError: 413, the defaults alone are larger than an object may be. The value is left as it was.
        """
        if not self.has_defaults:
            return False
        filling = _Filling()
        self.fill_below(value, filling)
        return bool(filling.replaced)

    def fill_below(self, value: Any, filling: _Filling) -> None:
        """The recursive part of `fill`."""
        if isinstance(value, dict):
            for name, place in self._with_defaults:
                if "default" in place.raw and (name not in value or (value[name] is None and not place.nullable)):
                    filling.put(value, name, place.encoded_default)
                if name in value:
                    place.fill_below(value[name], filling)
            if isinstance(self.extra, StructuralSchema):
                self.extra.fill_members(value, value, filling)
        elif isinstance(value, list) and self.items is not None:
            self.items.fill_members(value, range(len(value)), filling)

    def fill_members(self, holder: Any, keys: Iterable[Any], filling: _Filling) -> None:
        """Fill in the members of a list or map, whose schema this is."""
        for key in keys if self.has_defaults else ():
            if holder[key] is None and "default" in self.raw and not self.nullable:
                filling.put(holder, key, self.encoded_default)
            self.fill_below(holder[key], filling)

    @cached_property
    def _with_defaults(self) -> list[tuple[str, StructuralSchema]]:
        return [(name, place) for name, place in self.properties.items() if place.has_defaults]

    @cached_property
    def encoded_default(self) -> bytes:
        return msgspec.json.encode(self.raw["default"])

    def default_of(self, name: str) -> Any:
        """What a field that is left out becomes; None: it has no default."""
        place = self.properties.get(name)
        if place is None or "default" not in place.raw:
            return None
        holder: dict[str, Any] = {}
        StructuralSchema({}, {name: place}).fill(holder)
        return holder[name]

    # --- the tree that merging and ownership walk ---

    def to_schema(self, definition: str = "") -> Schema:
        """The node as a `Schema`."""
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
            fields = {name: Field(place.to_schema()) for name, place in self.properties.items()}
            if definition or self.embedded:
                fields |= {
                    "apiVersion": Field(Schema("string")),
                    "kind": Field(Schema("string")),
                    "metadata": Field(published().schema(META + "ObjectMeta")),
                }
            return Schema("object", definition, fields=fields, atomic=atomic, open=self.preserves or self.extra is True)
        return (
            Schema(self.type)
            if self.type in ("string", "boolean", "integer", "number")
            else Schema(self.type or "any", open=True)
        )
