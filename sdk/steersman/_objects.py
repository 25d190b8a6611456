"""Encodes views, models and documents, and guards against writes that would lose fields (see `_decoding`)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from steersman.models import _model
from steersman.models._base import Resource
from steersman.types._origin import Origin
from steersman.types.meta import KubeObject

Typed = KubeObject | Resource


def encode_json(value: Any) -> bytes:
    """Encode a document or a patch, which may contain models and views."""
    json = _model.encode_json(value)
    return _model.encode_json(_expand_views(value)) if b'"_origin":' in json else json


def _expand_views(value: Any) -> Any:
    """Replace views by their documents, and remove the marker that `msgspec.to_builtins(view)` leaves."""
    if isinstance(value, dict):
        return {
            key: _expand_views(item)
            for key, item in value.items()
            if (key, item) != ("_origin", {}) or "metadata" not in value
        }
    if isinstance(value, list | tuple):
        return [_expand_views(item) for item in value]
    return value.to_dict() if isinstance(value, KubeObject) else value


def lacks_origin(obj: object) -> bool:
    """Return whether `obj` is a view of a stored object that has lost the fields which the view does not declare."""
    if not isinstance(obj, KubeObject) or isinstance(obj._origin, Origin):  # noqa: SLF001
        return False
    return bool(obj.uid or obj.metadata.resource_version)


def may_drop_items(patch: Any) -> bool:
    """Return whether a merge patch may replace a list by accident. With a resourceVersion, the caller has read the list."""
    document = _parse(patch)
    metadata = document.get("metadata") if isinstance(document, dict) else None
    return not (isinstance(metadata, dict) and metadata.get("resourceVersion")) and any(_list_paths(document))


def dropped_items_warning(patch: Any, strategic: bytes, merged: bytes) -> str:
    """Compare the results of a patch in both formats. Return a warning if the merge patch lost something, or ""."""
    results, paths = (msgspec.json.decode(strategic), msgspec.json.decode(merged)), []
    for path in _list_paths(_parse(patch)):
        expected, actual = results
        for key in path:
            expected, actual = expected.get(key) or {}, actual.get(key) or {}
        if any(item not in list(actual) for item in expected):
            paths.append(".".join(path))
    if not paths:
        return ""
    return (
        f"the merge patch replaced all of {' and '.join(paths)}, and dropped items or fields that it did not list. "
        'Pass format="strategic" to keep them, or format="merge" to replace lists without this warning'
    )


def _parse(patch: Any) -> Any:
    try:
        return msgspec.json.decode(patch if isinstance(patch, bytes) else encode_json(patch))
    except msgspec.DecodeError:
        return None  # the server reports the invalid patch


def _list_paths(value: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the paths of a patch's lists. An empty list is left out, because it removes the items on purpose."""
    if isinstance(value, dict):
        for key, child in value.items():
            yield from _list_paths(child, (*path, key))
    elif isinstance(value, list) and value:
        yield path
