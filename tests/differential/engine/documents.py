"""Walks, edits and compares JSON documents."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

Json = Any
FieldPath = list[Any]  # keys and indexes from the root
Edit = dict[str, Any]  # JSON, because steps contain edits: see `setting` and `removal`
ABSENT = "<absent>"


def setting(path: FieldPath, value: Json) -> Edit:
    return {"at": path, "to": value}


def removal(path: FieldPath) -> Edit:
    return {"at": path}


def walk(document: Json, prefix: tuple[Any, ...] = ()) -> Iterator[tuple[FieldPath, Json]]:
    """Yield every value below the root with its path, parents first."""
    if isinstance(document, dict | list):
        for key, child in document.items() if isinstance(document, dict) else enumerate(document):
            yield [*prefix, key], child
            yield from walk(child, (*prefix, key))


def lookup(document: Json, path: FieldPath) -> Json:
    """Return the value at a path, or ABSENT."""
    try:
        for key in path:
            document = document[key]
    except (LookupError, TypeError):
        return ABSENT
    return document


def edited(document: Json, *edits: Edit) -> Json:
    """Return a copy with the edits. Missing parent objects are added, and impossible edits are skipped."""
    document = copy.deepcopy(document)
    for edit in edits:
        with suppress(LookupError, TypeError, AttributeError):
            _apply(document, edit)
    return document


def _apply(document: Json, edit: Edit) -> None:
    *parents, last = edit["at"]
    parent = document
    for key in parents:
        if isinstance(key, str) and "to" in edit:
            parent.setdefault(key, {})
        parent = parent[key]
    if "to" not in edit:
        del parent[last]
    elif isinstance(parent, list) and last == len(parent):
        parent.append(copy.deepcopy(edit["to"]))
    elif isinstance(parent, list) == isinstance(last, int):
        parent[last] = copy.deepcopy(edit["to"])


def differing_values(left: Json, right: Json, path: str = "") -> Iterator[tuple[str, Json, Json]]:
    """Yield the path and both values of each difference. Paths have `[]` instead of an index."""
    if isinstance(left, dict) and isinstance(right, dict):
        for key in sorted(left.keys() | right.keys()):
            yield from differing_values(left.get(key, ABSENT), right.get(key, ABSENT), f"{path}.{key}")
    elif isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        for left_item, right_item in zip(left, right, strict=True):
            yield from differing_values(left_item, right_item, f"{path}[]")
    elif left != right or isinstance(left, bool) != isinstance(right, bool):
        yield path, left, right


def json_pointer(path: FieldPath) -> str:
    return "".join("/" + str(key).replace("~", "~0").replace("/", "~1") for key in path)
