"""Compares an owned object with its desired state, and finds the edits that server-side apply cannot revert.

An apply never removes another manager's fields. If an edit has put one field in place of another, as `tcpSocket` for
`httpGet` or port 81 for port 80, the apply therefore results in both. `Repair` removes such fields.

No schema is needed: `metadata.managedFields` shows which fields are atomic, and which keys identify a list's items.

A list item that somebody both renames and changes counts as theirs, and stays beside the controller's.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial, reduce
from typing import Any, Final

import msgspec

from steersman._mergepatch import merge_patch
from steersman.document import Document

Path = tuple[str | int, ...]

_KEY_DEFAULTS: Final = {"protocol": "TCP"}


def contains(actual: Any, desired: Any, *, omits_empty: bool = False) -> bool:
    """Return whether `actual` equals `desired`, apart from additional fields such as defaults."""
    if isinstance(desired, dict) and isinstance(actual, dict):
        return all(contains(actual.get(field), value, omits_empty=omits_empty) for field, value in desired.items())
    if isinstance(desired, list) and isinstance(actual, list):
        return len(actual) == len(desired) and all(map(partial(contains, omits_empty=omits_empty), actual, desired))
    return bool(actual == desired) or (omits_empty and actual is None and not desired)


def fields_of(entries: Iterable[Document]) -> Document:
    """Return the union of the field sets of managedFields entries."""
    return reduce(merge_patch, (entry.get("fieldsV1", {}) for entry in entries), {})


def overlaps(desired: Document, fields: Document) -> bool:
    """Return whether a field set includes a desired value, or a part of a desired list."""
    return any(
        not (children and isinstance(value, dict)) or overlaps(value, children)
        for name, value in desired.items()
        if (children := fields.get(f"f:{name}")) is not None
    )


class Repair:
    """An object's spec with the desired values restored. Metadata, and data outside the spec, are never removed.

    Attributes:
        suspects: The fields and list items that are not desired, and are next to one that was missing or different.
            Replicas, and items with a name of their own, such as sidecars, are not suspects.
        renamed: The suspects that are in the position of a missing list item, and differ from it only in their key.
        has_filled_values: Whether somebody has set a field that should be empty. Up to version 0.5.0, the server
            ignores most empty values in an apply.
    """

    def __init__(self, current: Document, desired: Document) -> None:
        self.suspects: list[Path] = []
        self.renamed: list[Path] = []
        self.has_filled_values = False
        fields = fields_of(current["metadata"].get("managedFields", ()))
        self._spec = self._restore(current.get("spec"), desired.get("spec"), fields.get("f:spec"), ())

    def without(self, paths: Collection[Path]) -> Any:
        """Return the restored spec without some of the suspects."""

        def prune(value: Any, path: Path) -> Any:
            if isinstance(value, dict):
                return {key: prune(item, (*path, key)) for key, item in value.items() if (*path, key) not in paths}
            if isinstance(value, list):
                return [prune(item, (*path, key)) for key, item in enumerate(value) if (*path, key) not in paths]
            return value

        return prune(self._spec, ())

    async def obstacles(self, is_valid: Callable[[Any], Awaitable[bool]]) -> list[Path]:
        """Return the suspects that make the spec invalid, or none if removing them does not help."""
        removed = self.suspects
        if not removed or not await is_valid(self.without(removed)):
            return []
        previous = None
        while removed != previous:  # a field may be valid only together with a later one, as a mount with its volume
            previous = removed
            for path in previous:
                if await is_valid(self.without(others := [other for other in removed if other != path])):
                    removed = others
        return removed

    def _restore(self, actual: Any, desired: Any, fields: Document | None, path: Path) -> Any:
        if isinstance(actual, list) and isinstance(desired, list) and fields:
            return self._restore_items(actual, desired, fields, path)
        if fields == {} or not (isinstance(actual, dict) and isinstance(desired, dict)):
            self.has_filled_values |= fields == {} and bool(actual) and desired in ("", 0, [], {})
            return desired  # an atomic value
        if desired.get("value") == "" and "valueFrom" in actual.keys() - desired.keys():  # an environment variable
            self.has_filled_values = True
            return desired
        if any(
            name not in actual or (not isinstance(value, dict | list) and value != actual[name])
            for name, value in desired.items()
        ):
            self.suspects += [(*path, name) for name in actual if name not in desired and name != "replicas"]
        return actual | {
            name: self._restore(actual.get(name), value, (fields or {}).get(f"f:{name}"), (*path, name))
            for name, value in desired.items()
        }

    def _restore_items(self, actual: list[Any], desired: list[Any], fields: Document, path: Path) -> list[Any]:
        keyed = [(msgspec.json.decode(name[2:]), child) for name, child in fields.items() if name.startswith("k:")]
        if not keyed or not all(isinstance(item, dict) for item in desired):  # a set
            return desired + [item for item in actual if item not in desired]
        others, restored, missing = list(actual), [], []
        for index, item in enumerate(desired):
            key = {name: value for name, value in (_KEY_DEFAULTS | item).items() if name in keyed[0][0]}
            if match := next((other for other in others if contains(other, key)), None):
                others.remove(match)
            else:
                missing.append((index, {name: value for name, value in item.items() if name not in key}))
            children = next((child for owned, child in keyed if contains(owned, key)), None)
            restored.append(self._restore(match, item, children, (*path, index)))
        for position, other in enumerate(others, len(restored)):
            if any(
                values and actual.index(other) == index and contains(other, values, omits_empty=True)
                for index, values in missing
            ):
                self.renamed.append((*path, position))
            names = {desired[index].get("name") for index, _ in missing}
            if missing and (
                names & {None, other.get("name")} or "name" not in other or (*path, position) in self.renamed
            ):
                self.suspects.append((*path, position))
        return restored + others


def describe(path: Path) -> str:
    """Return a suspect's path for a message."""
    if isinstance(path[-1], int):
        return f"an item of {describe(path[:-1])}"
    return "spec" + "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in path)
