"""Reverts the fields that one write changed, by a three-way merge that keeps later changes to other fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_common.changes import ABSENT, LAST_APPLIED, NAMES, changes
from steersman_common.wellknown import DEPLOYMENT_REVISION
from steersman_control.insight.undo.timeline import Version
from steersman_control.registry import Resource

USER_METADATA: Final = ("labels", "annotations", "finalizers", "ownerReferences")
_INDEPENDENT_KEYS: Final = ("labels", "annotations", "data")  # maps for which absent means the same as empty


def user_fields(resource: Resource, document: Document | None) -> Document:
    """The part of an object that users specify."""
    if document is None:
        return {}
    metadata = {key: value for key, value in document["metadata"].items() if key in USER_METADATA}
    body = {key: value for key, value in document.items() if key != "status" or resource.status_is_data}
    return body | {"metadata": metadata}


def with_user_fields(document: Document, specified: Document) -> Document:
    """Return an object with the user-specified fields of `specified`, and the system metadata of `document`."""
    system = {key: value for key, value in document["metadata"].items() if key not in USER_METADATA}
    return specified | {"metadata": system | specified["metadata"]}


def changed_paths(resource: Resource, before: Document | None, after: Document | None) -> tuple[str, ...]:
    """The user-specified fields that differ."""
    return tuple(change.path for change in changes(user_fields(resource, before), user_fields(resource, after)))


def last_writer(resource: Resource, path: str, versions: Sequence[Version]) -> Version | None:
    """Return the newest of `versions` that changed the field at `path`."""
    for version in reversed(versions):
        paths = changed_paths(resource, version.before, version.after)
        if any(changed.startswith(path) or path.startswith(changed) for changed in paths):
            return version
    return None


def revert(before: Any, after: Any, now: Any, conflicts: list[str], path: str = "") -> Any:
    """Return `now` without the change from `before` to `after`.

    A field that was changed again keeps its current value, and its path is added to `conflicts`.
    """
    if before in (after, now):
        return now
    if now == after:
        return before
    if path.endswith(DEPLOYMENT_REVISION):  # a replacement removes it, and the controller writes it again
        return now
    values = before, after, now
    if path.endswith(LAST_APPLIED):  # a manifest; its conflicts are reported for the fields themselves
        with suppress(TypeError, msgspec.DecodeError):
            old, new, current = map(msgspec.json.decode, values)
            return msgspec.json.encode(revert(old, new, current, [])).decode()
        return now
    optional = path.rpartition(".")[2] in _INDEPENDENT_KEYS
    if all(isinstance(value, Mapping) or (optional and value is ABSENT) for value in values):
        merged = _revert_entries(before or {}, after or {}, now or {}, conflicts, f"{path}." if path else "")
        return ABSENT if optional and not merged else merged
    if all(isinstance(value, list) for value in values) and (name := _item_name(values)):
        old, new, current = ({f"[{item[name]}]": item for item in items} for items in values)
        if (order := _order(list(old), list(new), list(current))) is not None:
            merged = _revert_entries(old, new, current, conflicts, path)
            return [merged[key] for key in dict.fromkeys(order) if key in merged]
    conflicts.append(path)
    return now


def _revert_entries(before: Document, after: Document, now: Document, conflicts: list[str], prefix: str) -> Document:
    merged = {
        key: revert(before.get(key, ABSENT), after.get(key, ABSENT), now.get(key, ABSENT), conflicts, prefix + key)
        for key in dict.fromkeys((*now, *before, *after))
    }
    return {key: value for key, value in merged.items() if value is not ABSENT}


def _order(before: list[str], after: list[str], now: list[str]) -> list[str] | None:
    """The order of a reverted list, which matters for init containers and variables. None if it is ambiguous."""
    if before in ([key for key in after if key in before], [key for key in now if key in before]):
        return now
    remaining = [key for key in after if key in now]
    return before + now if now[: len(remaining)] == remaining else None


def _item_name(lists: Sequence[list[Any]]) -> str | None:
    """The field that identifies every item of some lists."""
    for name in NAMES:
        if all(
            all(isinstance(item, Mapping) and isinstance(item.get(name), str | int) for item in items)
            and len({str(item[name]) for item in items}) == len(items)
            for items in lists
        ):
            return name
    return None


def reverted_managers(writes: Sequence[Version], now: Document) -> list[Document]:
    """An object's managedFields without the effect of some writes."""

    def by_manager(document: Document | None) -> Document:
        entries = document["metadata"].get("managedFields", ()) if document else ()
        return {str([entry.get(key) for key in ("manager", "operation", "subresource")]): entry for entry in entries}

    managers = by_manager(now)
    for write in reversed(writes):
        managers = revert(by_manager(write.before), by_manager(write.after), managers, [])
    return list(managers.values())


def applied_fields(managers: Sequence[Document], subresource: str = "") -> Document:
    """The fields that each manager owns through server-side apply."""
    return {
        entry.get("manager", ""): entry.get("fieldsV1")
        for entry in managers
        if (entry.get("operation"), entry.get("subresource", "")) == ("Apply", subresource)
    }
