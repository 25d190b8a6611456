"""Loads Kubernetes' published schemas lazily.

The build writes one version's JSON schema definitions to `schemas.json.gz` (see sdk/generate.py). Loading only splits the
file into its 862 definitions (5 ms, 2 MB). A definition is decoded when a kind first needs it, and has two uses:

- A `Schema` is the tree that pruning, strategic merge and `explain` walk.
- A kind's compiled *check* (jsonschema-rs) decides in a microsecond or two whether a document is already normalized: it
  has no unknown fields, wrong types, nulls or omittable empty values, and its quantities, times and base64 are
  canonical. Nearly all documents pass. The rest go to `structure`, which normalizes or rejects them. The check may
  therefore be stricter than the API, but never more lenient. It is compiled only when the kind is busy (`Check`).

The published schemas do not distinguish Go's pointers from values, and mark fields as required that are merely always
written. Required fields are therefore enforced by each kind's validation, and not by the schema.
"""

from __future__ import annotations

import gzip
import importlib.resources
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from typing import Any, Final

import msgspec

from steersman_control.registry.emptiness import Emptiness, emptiness

log = logging.getLogger(__name__)

# A kind is busy at this many documents in one period. Walking that many pods takes about 2% of a core.
BUSY_DOCUMENTS: Final = 1_000
BUSY_PERIOD_S: Final = 10.0

INT_RANGE: Final = {"int32": (-(1 << 31), (1 << 31) - 1), "int64": (-(1 << 63), (1 << 63) - 1)}

# Quantities that can be recognized as canonical without arithmetic. Others take the slow path.
CANONICAL_QUANTITY = r"^(0|[1-9][0-9]{0,2}(n|u|m|k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?)$"
# The days that exist in every year. February 29 takes the slow path.
_DAY = r"((0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])|(0[13-9]|1[0-2])-(29|30)|(0[13578]|1[02])-31)"
_SECOND = rf"[1-9][0-9]{{3}}-{_DAY}T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]"
CANONICAL_TIME = rf"^{_SECOND}Z$"
CANONICAL_MICRO_TIME = rf"^{_SECOND}\.[0-9]{{6}}Z$"
BASE64 = r"^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$"

KEY_DEFAULTS: Final = {"protocol": "TCP"}  # defaults of list keys, which the published schemas omit

META = "io.k8s.apimachinery.pkg.apis.meta.v1."
_SPECIAL = {
    META + "Time": "time",
    META + "MicroTime": "microtime",
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "quantity",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "int-or-string",
}


@dataclass(slots=True, eq=False)
class Schema:
    """One node in a kind's tree.

    Attributes:
        type: "object" (has `fields`), "map" and "array" (have `item`), "string", "integer", "number", "boolean", "bytes",
            "time", "microtime", "quantity", "int-or-string", or "any".
        definition: the definition's full name, empty for nodes inside one.
        merge_key, list_keys: the fields that identify a list's items when it is merged.
        list_type: how server-side apply treats a list: "map" (items identified by `list_keys`), "set", or else atomic.
        atomic: whether an object or map is owned as one value.
        open: whether fields that the schema does not know are kept (x-kubernetes-preserve-unknown-fields).
        key_defaults: default values for the `list_keys` that an item may omit.
        zeros: the names and zero values of an object's required strings, numbers and booleans.
    """

    type: str
    definition: str = ""
    format: str = ""
    fields: dict[str, Field] = field(default_factory=dict)
    item: Schema | None = None
    merge_key: str = ""
    list_keys: tuple[str, ...] = ()
    list_type: str = ""
    atomic: bool = False
    open: bool = False
    key_defaults: dict[str, Any] = field(default_factory=dict)
    zeros: tuple[tuple[str, Any], ...] = ()

    @property
    def name(self) -> str:
        """The definition's short name, or the type."""
        return self.definition.rpartition(".")[2] or self.type


@dataclass(slots=True, frozen=True, eq=False)
class Field:
    """A field of an object.

    Attributes:
        schema: the schema of the field's value.
        strategy: its patch strategies: "merge", "replace", "retainKeys".
        emptiness: how it is stored when it is empty.
        zero: the value to write if the field is unset but always written.
        required: whether the published schema marks it as required.
    """

    schema: Schema
    strategy: frozenset[str] = frozenset()
    emptiness: Emptiness = Emptiness.KEPT
    zero: Any = None
    required: bool = False


class _File(msgspec.Struct):
    definitions: dict[str, msgspec.Raw] = msgspec.field(name="$defs")


class Definitions:
    """The definitions of one Kubernetes version."""

    def __init__(self, data: bytes) -> None:
        self._raw = msgspec.json.decode(data, type=_File).definitions
        self._nodes: dict[str, Schema] = {}

    @cached_property
    def _by_kind(self) -> dict[tuple[str, str, str], str]:
        # Names have the form io.k8s.api.GROUP.VERSION.KIND, so the definitions need not be decoded.
        names = {}
        for name in self._raw:
            *_, group, version, kind = name.split(".")
            names[group, version, kind] = name
        return names

    def definition_of(self, group: str, version: str, kind: str) -> str:
        """Return the name of a kind's definition. Raises KeyError when the kind is not published."""
        package = group.partition(".")[0] or "core"
        return self._by_kind[package, version, kind]

    def has(self, definition: str) -> bool:
        """Whether a definition is published."""
        return definition in self._raw

    def raw(self, definition: str) -> dict[str, Any]:
        """Return a definition as published, descriptions included."""
        return msgspec.json.decode(self._raw[definition])

    def schema(self, definition: str) -> Schema:
        """Return the tree of a definition."""
        schema = self._nodes.get(definition)
        if schema is None:
            schema = self._nodes[definition] = Schema("any", definition)
            if definition in _SPECIAL:
                schema.type = _SPECIAL[definition]
            else:
                self._fill(schema, self.raw(definition))
        return schema

    def _fill(self, schema: Schema, source: dict[str, Any]) -> None:
        kind = source.get("type", "any")
        kind = next(t for t in kind if t != "null") if isinstance(kind, list) else kind
        schema.atomic = source.get("x-kubernetes-map-type") == "atomic"
        if kind == "object":
            if "properties" in source:
                required = source.get("required", ())
                schema.type = "object"
                for name, field_source in source["properties"].items():
                    child, is_required = self._resolve(field_source), name in required
                    when_empty, zero = emptiness(schema.definition, name, child.type, required=is_required)
                    strategy = frozenset(filter(None, field_source.get("x-kubernetes-patch-strategy", "").split(",")))
                    schema.fields[name] = Field(child, strategy, when_empty, zero, is_required)
                schema.zeros = tuple(
                    (name, field.zero)
                    for name, field in schema.fields.items()
                    if field.required and field.emptiness is Emptiness.WRITTEN and field.schema.type != "object"
                )
            elif isinstance(source.get("additionalProperties"), dict):
                schema.type = "map"
                schema.item = self._resolve(source["additionalProperties"])
            return  # neither: any object (RawExtension, FieldsV1)
        schema.type = "bytes" if source.get("format") == "byte" else kind
        schema.format = source.get("format", "")
        if kind == "array":
            schema.item = self._resolve(source["items"])
            schema.merge_key = source.get("x-kubernetes-patch-merge-key", "")
            schema.list_keys = tuple(source.get("x-kubernetes-list-map-keys", ()))
            schema.list_type = source.get("x-kubernetes-list-type", "")
            schema.key_defaults = {name: KEY_DEFAULTS[name] for name in schema.list_keys if name in KEY_DEFAULTS}

    def _resolve(self, source: dict[str, Any]) -> Schema:
        reference = source.get("$ref")
        if reference:
            schema = self.schema(reference.rpartition("/")[2])
            map_type = source.get("x-kubernetes-map-type")  # a field may override its definition's map type
            return schema if map_type is None else replace(schema, atomic=map_type == "atomic")
        schema = Schema("any")
        self._fill(schema, source)
        return schema


class Check:
    """Recognizes normalized documents once a kind is busy. Until then it recognizes none, so all are walked.

    The check only saves CPU time, and its library takes a tenth of a small cluster's member's memory.
    """

    def __init__(self, root: Schema, now: Callable[[], float] = time.perf_counter) -> None:
        self._root = root
        self._now = now
        self._compiled: Callable[[Any], bool] | None = None
        self._period_start = now()
        self._documents = 0

    def is_valid(self, document: dict[str, Any]) -> bool:
        """Whether the document is known to be normalized."""
        if self._compiled is not None:
            return self._compiled(document)
        if (now := self._now()) - self._period_start > BUSY_PERIOD_S:
            self._period_start, self._documents = now, 0
        self._documents += 1
        if self._documents == BUSY_DOCUMENTS:
            try:
                self._compiled = compile_check(self._root)
            except ImportError as error:
                log.warning("writes of %s use more CPU time until this member restarts: %s", self._root.name, error)
        return False


def compile_check(root: Schema) -> Callable[[Any], bool]:
    """Compile a validator that accepts only normalized documents (see the module's docstring).

    It uses JSON Schema draft 4, which, like Go, does not accept 1.0 as an integer.
    """
    from jsonschema_rs import Draft4Validator  # noqa: PLC0415 - only for busy kinds

    definitions: dict[str, Any] = {}
    _json_schema(root, definitions)
    return Draft4Validator({"$ref": f"#/definitions/{root.definition}", "definitions": definitions}).is_valid


def _json_schema(schema: Schema, definitions: dict[str, Any]) -> dict[str, Any]:
    if not schema.definition:
        return _inline_json_schema(schema, definitions)
    if schema.definition not in definitions:
        definitions[schema.definition] = {}  # a placeholder that stops infinite recursion
        definitions[schema.definition] = _inline_json_schema(schema, definitions)
    return {"$ref": f"#/definitions/{schema.definition}"}


def _inline_json_schema(schema: Schema, definitions: dict[str, Any]) -> dict[str, Any]:
    match schema.type:
        case "object":
            properties = {name: _field_json_schema(field, definitions) for name, field in schema.fields.items()}
            body = {"type": "object", "properties": properties, "additionalProperties": False}
            return {**body, "required": [name for name, _ in schema.zeros]} if schema.zeros else body
        case "map":
            assert schema.item is not None
            return {"type": "object", "additionalProperties": _json_schema(schema.item, definitions)}
        case "array":
            assert schema.item is not None
            return {"type": "array", "items": _json_schema(schema.item, definitions)}
        case "integer":
            low, high = INT_RANGE.get(schema.format, INT_RANGE["int64"])
            return {"type": "integer", "minimum": low, "maximum": high}
        case "string" | "number" | "boolean":
            return {"type": schema.type}
        case "bytes":
            return {"type": "string", "pattern": BASE64}
        case "time":
            return {"type": "string", "pattern": CANONICAL_TIME}
        case "microtime":
            return {"type": "string", "pattern": CANONICAL_MICRO_TIME}
        case "quantity":
            return {"type": "string", "pattern": CANONICAL_QUANTITY}
        case "int-or-string":
            return {"type": ["integer", "string"]}
    return {"not": {"type": "null"}}


# The JSON Schema keywords that reject each type's empty value.
_NOT_EMPTY: Final[dict[str, dict[str, Any]]] = {
    "array": {"minItems": 1},
    "map": {"minProperties": 1},
    "string": {"minLength": 1},
    "bytes": {"minLength": 1},
    "integer": {"not": {"enum": [0]}},
    "number": {"not": {"enum": [0]}},
    "boolean": {"enum": [True]},
}


def _field_json_schema(field: Field, definitions: dict[str, Any]) -> dict[str, Any]:
    source = _json_schema(field.schema, definitions)
    if field.emptiness is Emptiness.OMITTED:
        return {**source, **_NOT_EMPTY[field.schema.type]}
    if field.emptiness is Emptiness.WRITTEN and field.zero is None:
        return {"anyOf": [{**source, **_NOT_EMPTY.get(field.schema.type, {})}, {"type": "null"}]}
    return source


@cache
def published() -> Definitions:
    """Return the schemas that this build serves."""
    compressed = importlib.resources.files(__package__).joinpath("schemas.json.gz").read_bytes()
    return Definitions(gzip.decompress(compressed))
