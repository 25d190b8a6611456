"""Applies a JSON patch (RFC 6902) or a JSON merge patch (RFC 7386). These formats do not use the object's schema.

Where Kubernetes' library (evanphx/json-patch v4) is more lenient than the RFCs, so is this module.

The library jsonpatch 1.49 rejects negative indexes. Its work is also not bounded: 18 `copy` operations build a document
of 28 MB.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from steersman import _mergepatch
from steersman.errors import ApiError, bad_request, too_large
from steersman_control.registry.codec import DOCUMENT_LIMIT, check_depth

OPERATIONS_MAX: Final = 10_000  # Kubernetes' limit on the operations in one JSON patch
INDEX_DIGITS_MAX: Final = 9  # the digits of a list index; no list is that long
# Bytes that the "copy" operations of one patch may add. Without a limit, each could double the document's size.
COPIED_MAX: Final = 2 * DOCUMENT_LIMIT
# Operations whose paths have at most this many segments cannot combine to nest a document without limit.
SAFE_PATH_DEPTH: Final = 10


class PatchError(ValueError):
    """An operation cannot be applied to this document."""


def merge_patch(document: Any, patch: Any) -> Any:
    """Apply a JSON merge patch. Neither argument changes. Null fields inside the patch's lists are dropped too."""
    return _mergepatch.merge_patch(document, _without_null_fields_in_lists(patch))


def _without_null_fields_in_lists(patch: Any) -> Any:
    if isinstance(patch, dict):
        return {key: _without_null_fields_in_lists(value) for key, value in patch.items()}
    return _mergepatch.without_null_fields(patch)


def json_patch(document: Any, operations: Any) -> Any:
    """Apply a JSON patch to `document`, in place where possible; return the result.

    Raises:
        ApiError: 400, it is not a JSON patch; 413, it has too many operations; 422, an operation or a test failed.
            After an error, the document may be partly changed and must be discarded.
    """
    if not isinstance(operations, list):
        raise bad_request("a JSON patch must be an array of operations")
    if len(operations) > OPERATIONS_MAX:
        raise too_large(f"The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {len(operations)}")
    copied = 0
    for index, operation in enumerate(operations):
        try:
            document, added = _apply_operation(document, operation)
        except PatchError as error:
            raise ApiError("Invalid", f"cannot apply the patch: operation {index}: {error}") from None
        except RecursionError:
            raise bad_request(f"the patch nests the object too deeply: operation {index}") from None
        copied += added
        if copied > COPIED_MAX:
            raise bad_request(f"the patch copies more than {COPIED_MAX} bytes")
    if any(
        operation["op"] in ("move", "copy") or operation["path"].count("/") > SAFE_PATH_DEPTH
        for operation in operations
    ):
        check_depth(document)
    return document


def _apply_operation(document: Any, operation: Any) -> tuple[Any, int]:
    """Apply one operation. Return the new document and the number of bytes copied."""
    if not isinstance(operation, dict):
        raise PatchError("must be an object with op and path")
    kind = operation.get("op")
    if kind not in ("add", "remove", "replace", "move", "copy", "test"):
        raise PatchError(f"op {kind!r} is unknown: use add, remove, replace, move, copy or test")
    path = _pointer(operation, "path")
    match kind:
        case "add":
            return _add(document, path, _value(operation)), 0
        case "remove":
            return _remove(document, path)[0], 0
        case "replace":  # also accepts a missing field, because empty fields are not stored
            return (_value(operation) if not path else _set(document, path, _value(operation))), 0
        case "test":
            if not _json_equal(_find_member(document, path), _value(operation)):
                raise PatchError(f"test failed: the value at {operation['path']} is different")
            return document, 0
    source = _pointer(operation, "from")
    if kind == "move":
        if path[: len(source)] == source and path != source:
            raise PatchError(f"{operation['from']} cannot be moved into itself")
        document, value = _remove(document, source)
        return _add(document, path, value), 0
    encoded = msgspec.json.encode(_find_member(document, source))
    return _add(document, path, msgspec.json.decode(encoded)), len(encoded)


def _value(operation: dict[str, Any]) -> Any:
    """Return an operation's value. A missing value is null, as in Kubernetes, because Go clients omit empty values."""
    return operation.get("value")


def _pointer(operation: dict[str, Any], name: str) -> list[str]:
    """Split the operation's JSON pointer `name` (RFC 6901) into its segments."""
    text = operation.get(name)
    if not isinstance(text, str) or (text and not text.startswith("/")):
        raise PatchError(f"{name} must be a JSON pointer such as /spec/replicas")
    return [part.replace("~1", "/").replace("~0", "~") for part in text.split("/")[1:]]


def _index(members: list[Any], part: str, *, allow_end: bool) -> int:
    """Parse a list index. A negative index counts from the end, as in Kubernetes.

    With `allow_end`, the position after the last item is also valid.
    """
    if part == "-" and allow_end:
        return len(members)
    if part.startswith("-") and part[1:].isdigit() and part[1:].isascii() and len(part) <= INDEX_DIGITS_MAX:
        index = len(members) + allow_end + int(part)
        if index < 0 or part[1] == "0":
            raise PatchError(f"index {part} is out of range for a list of {len(members)} items")
        return index
    if not part.isascii() or not part.isdigit() or len(part) > INDEX_DIGITS_MAX:
        raise PatchError(f"{part!r} is not a valid list index")
    index = int(part)
    if index >= len(members) + allow_end:
        raise PatchError(f"index {part} is out of range for a list of {len(members)} items")
    return index


def _child(parent: Any, part: str) -> Any:
    if isinstance(parent, dict):
        if part not in parent:
            raise PatchError(f"the path does not exist: missing key {part!r}")
        return parent[part]
    if isinstance(parent, list):
        return parent[_index(parent, part, allow_end=False)]
    raise PatchError(f"the path does not exist: the parent of {part!r} is not an object or a list")


def _find(document: Any, path: list[str]) -> Any:
    for part in path:
        document = _child(document, part)
    return document


def _find_member(document: Any, path: list[str]) -> Any:
    """Return the value at a path, or None if the last segment is a missing field of an object."""
    parent = _find(document, path[:-1])
    return parent.get(path[-1]) if path and isinstance(parent, dict) else _find(parent, path[-1:])


def _set(document: Any, path: list[str], value: Any) -> Any:
    parent = _find(document, path[:-1])
    if isinstance(parent, list):
        parent[_index(parent, path[-1], allow_end=False)] = value
    elif isinstance(parent, dict):
        parent[path[-1]] = value
    else:
        raise PatchError(f"the path does not exist: the parent of {path[-1]!r} is not an object or a list")
    return document


def _add(document: Any, path: list[str], value: Any) -> Any:
    if not path:
        return value
    parent = _find(document, path[:-1])
    if isinstance(parent, list):
        parent.insert(_index(parent, path[-1], allow_end=True), value)
    elif isinstance(parent, dict):
        parent[path[-1]] = value
    else:
        raise PatchError(f"cannot add {path[-1]!r}: its parent is not an object or a list")
    return document


def _remove(document: Any, path: list[str]) -> tuple[Any, Any]:
    if not path:
        raise PatchError("the whole document cannot be removed")
    parent, value = _find(document, path[:-1]), _find(document, path)
    if isinstance(parent, list):
        del parent[_index(parent, path[-1], allow_end=False)]
    else:
        del parent[path[-1]]
    return document, value


def _json_equal(left: Any, right: Any) -> bool:
    """Compare two JSON values. Unlike in Python, true does not equal 1."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(_json_equal(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(_json_equal, left, right))
    return bool(left == right)
