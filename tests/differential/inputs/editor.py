"""Makes random edits that follow a kind's schema."""

from __future__ import annotations

import re
from dataclasses import dataclass
from random import Random

from tests.differential.engine.documents import ABSENT, Edit, FieldPath, Json, lookup, removal, setting, walk
from tests.differential.inputs.corpus import Corpus
from tests.differential.inputs.schemas import declares_all_fields, merge_keys, schema_at

_NEVER_EDITED = re.compile(
    r"apiVersion|kind|status|metadata$|metadata/(?!labels|annotations|finalizers)|spec/(globalDefault|nodeName)"
)
_TYPES = {"object": dict, "array": list, "integer": int, "boolean": bool}
_NAMES = ("a", "web", "x-1")
_OTHER_STRINGS = ("10", "1Gi", "500m", "25%", "/data", "example.test", "10.1.2.3", "10.1.0.0/16")
_ODD_STRINGS = (
    "",
    "A_b",
    "0",
    "0.5",
    "1024Mi",
    "1e3",
    "1000m",
    "-1",
    "a b",
    "é",
    "a" * 64,
    "110%",
    "a/b/c",
    "../a",
    "2024-01-02T03:04:05+02:00",
)
_ODD_VALUES = {str: _ODD_STRINGS, int: (0, 0, -1, 65536, 101)}


@dataclass(frozen=True)
class Editor:
    """Edits the objects of one kind.

    Attributes:
        odd: also use nulls, empty values, duplicates and values near a limit.
    """

    rng: Random
    corpus: Corpus
    schema: Json
    odd: bool

    def edit(self, document: Json) -> Edit:
        """Add, change or remove one value outside the status."""
        fields = [field for field in walk(document) if not _NEVER_EDITED.match("/".join(map(str, field[0])))]
        if not fields or self.rng.random() < 0.12:
            return self._edit_metadata()
        return self._edit_field(*self.rng.choice(fields))

    def edit_status(self, document: Json) -> Edit:
        return self._edit_field(*self.rng.choice([field for field in walk(document) if field[0][0] == "status"]))

    def _edit_metadata(self) -> Edit:
        field = self.rng.choice(("labels", "annotations", "finalizers"))
        if field == "finalizers":
            return setting(["metadata", field], ["example.test/a"])
        return setting(["metadata", field, "a"], self.rng.choice("bc"))

    def _edit_field(self, path: FieldPath, old: Json) -> Edit:
        rng, roll = self.rng, self.rng.random()
        if self.odd and roll < 0.2:
            return setting(path, rng.choice((None, type(old)())))
        if roll < 0.35 and len(path) > 1:
            return removal(path)
        if isinstance(old, dict):
            properties = sorted(schema_at(self.schema, path).get("properties", ()))
            path = [*path, rng.choice(properties) if properties else self._map_key(path)]
        elif isinstance(old, list) and old:
            if roll > 0.85:
                return setting(path, old + old[:1] if self.odd and rng.random() < 0.5 else old[::-1])
            path = [*path, len(old)]
        return setting(path, self.value(path))

    def value(self, path: FieldPath, depth: int = 0) -> Json:
        """Return a value for a field, preferably one from the corpus."""
        rng, schema = self.rng, schema_at(self.schema, path)
        expected = _TYPES.get(schema.get("type"), str)
        if self.odd and rng.random() < 0.25:
            return rng.choice(_ODD_VALUES.get(expected, [expected()]))
        if "enum" in schema:
            return rng.choice(schema["enum"])
        if expected is bool:
            return rng.random() < 0.6
        if path[-1] in ("replicas", "parallelism", "completions"):
            return rng.randint(0, 2)
        if (known := self.corpus.values_at(path)) and rng.random() < 0.85:
            value = rng.choice(known)
            if isinstance(value, expected) and declares_all_fields(schema, value):
                return value
        if expected is list:
            return [self.value([*path, index], depth + 1) for index in range(rng.randint(1, 2))]
        if expected is dict:
            return {key: self.value([*path, key], depth + 1) for key in self._keys(path, schema, depth)}
        if expected is int:
            return rng.choice((1, 2, 30, 8080))
        if schema.get("format") == "date-time":
            return "2024-01-02T03:04:05Z"
        if path[-1] in ("cpu", "memory"):
            return rng.choice(("1", "2"))
        return rng.choice(_NAMES if rng.random() < 0.6 else _OTHER_STRINGS)

    def _keys(self, path: FieldPath, schema: Json, depth: int) -> list[str]:
        """Choose the keys of a new object. Deeper objects get fewer optional fields."""
        properties = sorted(schema.get("properties", ()))
        if not properties:
            return [self._map_key(path)]
        optional = self.rng.sample(properties, min(len(properties), max(2 - depth, 0)))
        return [*schema.get("required", ()), *optional]

    def _map_key(self, path: FieldPath) -> str:
        if path[-1] in ("limits", "requests", "hard", "capacity"):
            return self.rng.choice(("cpu", "memory"))
        return self.rng.choice(("a", "b", "example.test/c"))

    def merge_keys(self, path: FieldPath, patch_type: str) -> list[str]:
        return merge_keys(schema_at(self.schema, path), patch_type)

    def patch_for(self, document: Json, path: FieldPath, patch_type: str) -> Json:
        """Return the smallest patch that has the document's value at a path, or null if the document has none."""
        patch = lookup(document, path)
        if patch == ABSENT:
            patch = None
        for depth in reversed(range(len(path))):
            if isinstance(path[depth], str):
                patch = {path[depth]: patch}
            elif isinstance(patch, dict) and (keys := self.merge_keys(path[:depth], patch_type)):
                item = lookup(document, path[: depth + 1])
                patch = [{key: item[key] for key in keys if key in item} | patch]
            else:
                patch = lookup(document, path[:depth])
        return patch
