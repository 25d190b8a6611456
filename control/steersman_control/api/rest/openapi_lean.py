"""The lean OpenAPI documents for `kubectl apply` and `kubectl diff`.

These commands parse a group's whole document twice for each existing object, which is most of their CPU time. They read
only how a kind can be patched, whether the server validates it, and how its maps and lists are merged.

What kubectl reads is not an interface, so only the versions in `COMPARED` get a lean document. Add a version after
`python -m tests.peers.kubectl.leanpatches` has found that it computes the same patches from both documents.

A lean document has a URL of its own, with its digest, so no cache can answer another client with it. Only the index
depends on the client.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from steersman.document import Document

COMPARED: Final = frozenset(("1.32", "1.33", "1.34", "1.35", "1.36", "1.37", "1.38"))
COMMAND_HEADER: Final = "Kubectl-Command"
_COMMANDS: Final = ("kubectl apply", "kubectl diff")
_VERSION: Final = re.compile(r"[^/]*/v(\d+\.\d+)\.\d")  # the User-Agent starts with the name of the program's file
_KIND: Final = "x-kubernetes-group-version-kind"
_MERGE_RULES: Final = ("x-kubernetes-patch-strategy", "x-kubernetes-patch-merge-key")
_STRATEGIC: Final = "application/strategic-merge-patch+json"
_SCALARS: Final = ("string", "integer", "number", "boolean")
_REFERENCE: Final = "#/components/schemas/"


def is_enough_for(headers: Mapping[str, str]) -> bool:
    """Whether a request comes from a command that needs only the lean documents."""
    version = _VERSION.match(headers.get("User-Agent", ""))
    return headers.get(COMMAND_HEADER) in _COMMANDS and version is not None and version[1] in COMPARED


def reduced(document: Document) -> Document:
    """Return the lean form of a version 3 document."""
    paths: Document = {}
    merged_kinds = []  # the others get a JSON merge patch, which needs no schema
    for path, item in document["paths"].items():
        if "requestBody" not in item.get("patch", {}):
            continue
        operation = _operation(item["patch"])
        if {"patch": operation} not in paths.values():  # a subresource repeats its parent
            paths[path] = {"patch": operation}
        if _STRATEGIC in operation["requestBody"]["content"]:
            merged_kinds.append(operation[_KIND])
    schemas = _Schemas(document["components"]["schemas"])
    for name, schema in document["components"]["schemas"].items():
        if any(kind in merged_kinds for kind in schema.get(_KIND, ())):
            schemas.add(name)
    return document | {"paths": paths, "components": {"schemas": schemas.lean}}


def _operation(patch: Document) -> Document:
    parameters = [each for each in patch["parameters"] if each["name"] == "fieldValidation"]
    return {
        _KIND: patch[_KIND],
        "parameters": [{"name": each["name"], "in": each["in"]} for each in parameters],
        "requestBody": {"content": {media_type: {} for media_type in patch["requestBody"]["content"]}},
    }


class _Schemas:
    """Collects the schemas that a merge can reach. It looks up only maps and lists, so scalar fields are left out."""

    def __init__(self, full: Mapping[str, Document]) -> None:
        self.lean: dict[str, Document] = {}
        self._full = full

    def add(self, name: str) -> None:
        if name not in self.lean:
            self.lean[name] = {}  # a schema may refer to itself
            self.lean[name] = self._reduced(self._full[name])

    def _reduced(self, schema: Document) -> Document:
        lean: Document = {key: schema[key] for key in (_KIND, *_MERGE_RULES) if key in schema}
        if name := _referred(schema):
            self.add(name)
            lean["$ref"] = _REFERENCE + name
        if "items" in schema:
            lean["items"] = self._reduced(schema["items"])
        for field, child in schema.get("properties", {}).items():
            if not self._is_scalar(child):
                lean.setdefault("properties", {})[field] = self._reduced(child)
        return lean

    def _is_scalar(self, schema: Document) -> bool:
        name = _referred(schema)
        return (self._full[name] if name else schema).get("type") in _SCALARS


def _referred(schema: Document) -> str | None:
    """Return the name of the schema that this one refers to, directly or as the only member of `allOf`."""
    reference = schema.get("allOf", [schema])[0].get("$ref")
    return None if reference is None else str(reference).removeprefix(_REFERENCE)
