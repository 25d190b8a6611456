"""Merges a user's edit of an object with the changes that others made while the editor was open.

A value that only one side changed takes that side's version. If both changed a list, its items are matched by the
first of `ITEM_KEYS` that tells them apart. That needs no schema, so it also works for custom kinds. Any other value
that both sides changed differently is a conflict. kubectl lets the editor win in that case.

A key is only a guess at an item's identity, so cases that depend on the guess are conflicts too: see `_is_ambiguous`.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Hashable, Iterator
from typing import Any, Final

import click

from steersman.document import Document

ITEM_KEYS: Final = (
    ("mountPath",),
    ("devicePath",),
    ("uid",),
    ("name",),
    ("containerPort", "protocol"),
    ("port", "protocol"),
    ("kind", "name", "namespace"),
    ("key", "effect"),
    ("topologyKey", "whenUnsatisfiable"),
    ("type",),
    ("ip",),
    ("host",),
    ("path",),
)
SETS: Final = ("metadata.finalizers",)  # in other lists of scalars, such as `args`, the items depend on each other
SERVER_METADATA: Final = ("resourceVersion", "generation", "managedFields")
_ABSENT: Final = object()

Items = dict[Hashable, Any]


class EditConflictError(click.ClickException):
    """Another writer has set edited fields to other values."""

    def __init__(self, fields: list[str]) -> None:
        super().__init__(f"{', '.join(fields)} changed in the cluster while you were editing. The object was not saved")
        self.fields = fields


def apply_edit(original: Document, edited: Document, current: Document, overwrite: Collection[str] = ()) -> None:
    """Make the changes from `original` to `edited` in `current`. Raises EditConflictError.

    `overwrite` has the fields of an earlier EditConflictError, in which the edit now wins.
    """
    original = _without_server_metadata(original)
    edited = _without_server_metadata(edited)
    if "status" not in edited and original.get("status") != current.get("status"):
        original.pop("status", None)  # users delete the status to shorten the text
    conflicts: list[str] = []
    merged = _merge(original, edited, current, "", conflicts)
    if not set(conflicts) <= set(overwrite):
        raise EditConflictError(conflicts)
    if conflicts:
        merged = _merge(original, current, edited, "", [])  # the last side wins
    merged = copy.deepcopy(merged)
    current.clear()
    current.update(merged)


def overwritten_fields(applied: Any, live: Any, planned: Any, path: str = "") -> Iterator[str]:
    """Yield the fields of the last `applied` manifest that someone has changed, and that `planned` changes again."""
    if live in (applied, planned):
        return
    sides = [applied, live, planned]
    if all(isinstance(side, dict) for side in sides):
        for key, value in applied.items():
            yield from overwritten_fields(value, live.get(key), planned.get(key), f"{path}.{key}".lstrip("."))
    elif all(isinstance(side, list) for side in sides) and (indexed := _indexed(sides, path)):
        yield from overwritten_fields(indexed[0], indexed[1], indexed[2], path)
    else:
        yield path


def _without_server_metadata(document: Document) -> Document:
    metadata = {key: value for key, value in (document.get("metadata") or {}).items() if key not in SERVER_METADATA}
    return document | {"metadata": metadata}


def _merge(original: Any, edited: Any, current: Any, path: str, conflicts: list[str]) -> Any:
    """Return the merged value, or `_ABSENT`. Conflicting paths are appended to `conflicts`."""
    if edited in (original, current):
        return current
    if current == original:
        return edited
    sides = (original, edited, current)
    present = [side for side in sides if side is not _ABSENT and side is not None]
    if all(isinstance(side, dict) for side in present):
        mappings = [side if isinstance(side, dict) else {} for side in sides]
        if len(present) == len(sides) or original not in present or path.endswith(("labels", "annotations", "data")):
            return _merge_mappings(mappings, f"{path}.{{}}" if path else "{}", conflicts)
    elif all(isinstance(side, list) for side in present):
        indexed = _indexed([side if isinstance(side, list) else [] for side in sides], path)
        if indexed and (path in SETS or not _is_ambiguous(*indexed)) and (order := _merged_order(*indexed)) is not None:
            items = _merge_mappings(indexed, f"{path}[{{}}]", conflicts)
            return [items[key] for key in order if key in items]
    conflicts.append(path)
    return current


def _merge_mappings(sides: list[Items], path_pattern: str, conflicts: list[str]) -> Items:
    before, _, after = path_pattern.rpartition("{}")
    merged = {}
    for key in dict.fromkeys(key for side in sides for key in side):
        original, edited, current = (side.get(key, _ABSENT) for side in sides)
        value = _merge(original, edited, current, f"{before}{key}{after}", conflicts)
        if value is not _ABSENT:
            merged[key] = value
    return merged


def _indexed(lists: list[list[Any]], path: str) -> list[Items] | None:
    """Return each list as a mapping from its items' identities, or None if the items have no identity."""
    items = [item for side in lists for item in side]
    if path in SETS:
        return [{str(item): item for item in side} for side in lists]
    for keys in ITEM_KEYS:
        if not all(isinstance(item, dict) and keys[0] in item for item in items):
            continue
        indexed: list[Items] = [{_identity(item, keys): item for item in side} for side in lists]
        if list(map(len, indexed)) == list(map(len, lists)):
            return indexed
    return None


def _identity(item: Document, keys: tuple[str, ...]) -> str:
    return "/".join(str(item[key]) for key in keys if key in item)


def _is_ambiguous(original: Items, edited: Items, current: Items) -> bool:
    """Whether matching by key could duplicate an item, bring back a deleted one, or blend two new ones.

    An edit of an item's key looks like a deletion and an addition. A new item that both sides have may differ by the
    server's defaults, but must not change the stored one.
    """
    mine = edited.keys() - original.keys()
    theirs = current.keys() - original.keys()
    if original.keys() - edited.keys() - current.keys() and mine != theirs:
        return True
    return any(_merge(_ABSENT, edited[key], current[key], "", []) != current[key] for key in mine & theirs)


def _merged_order(original: Items, edited: Items, current: Items) -> list[Hashable] | None:
    """Return the order of all items, or None if both sides have reordered them differently."""
    shared = original.keys() & edited.keys() & current.keys()
    was, mine, theirs = ([key for key in side if key in shared] for side in (original, edited, current))
    if was != mine != theirs != was:
        return None
    leading, other = (current, edited) if mine == was else (edited, current)
    order = list(leading)
    position = 0
    for key in other:  # a new item follows its predecessor
        if key not in leading:
            order.insert(position, key)
        position = order.index(key) + 1
    return order
