"""The two generic patches: JSON patch (RFC 6902) and JSON merge patch (RFC 7386). Neither knows schemas."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from control.registry.codec import DOCUMENT_LIMIT, check_depth
from steersman.errors import ApiError, bad_request, too_large

OPERATIONS_MAX: Final = 10_000  # of one JSON patch: Kubernetes' limit
INDEX_DIGITS_MAX: Final = 9  # more than any list's length has
# Bytes that "copy" operations of one patch may add, which could double at each step.
COPIED_MAX: Final = 2 * DOCUMENT_LIMIT
# parts of a path: operations above this level cannot build on each other to nest without end
SAFE_PATH_DEPTH: Final = 10


class PatchError(ValueError):
    """An operation can't be done on this document."""


def json_patch(document: Any, operations: Any) -> Any:
    """Apply a JSON patch to `document`, in place where possible; return the result.

    Raises:
        ApiError: 400, it is not a JSON patch; 413, it has too many operations; 422, an operation can't be done or a
        test failed: nothing was changed
            that the caller should keep.
    """
    if not isinstance(operations, list):
        raise bad_request("a JSON patch must be an array of operations")
    if len(operations) > OPERATIONS_MAX:
        raise too_large(f"The allowed maximum operations in a JSON patch is {OPERATIONS_MAX}, got {len(operations)}")
    copied = 0
    for index, operation in enumerate(operations):
        try:
            document, added = _operate(document, operation)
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


def _operate(document: Any, operation: Any) -> tuple[Any, int]:
    """One operation: the new document and how many bytes it copied."""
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
        case "replace":  # also what is not there: an object's empty fields are left out
            return (_value(operation) if not path else _set(document, path, _value(operation))), 0
        case "test":
            if not _same(_find_member(document, path), _value(operation)):
                raise PatchError(f"test failed: the value at {operation['path']} is different")
            return document, 0
    source = _pointer(operation, "from")
    if kind == "move":
        if path[: len(source)] == source and path != source:
            raise PatchError(f"{operation['from']} cannot be moved into itself")
        document, value = _remove(document, source)
        return _add(document, path, value), 0
    packed = msgspec.json.encode(_find(document, source))
    return _add(document, path, msgspec.json.decode(packed)), len(packed)


def _value(operation: dict[str, Any]) -> Any:
    """An operation's value; null if it has none, as in Kubernetes, since Go's clients omit an empty one."""
    return operation.get("value")


def _pointer(operation: dict[str, Any], name: str) -> list[str]:
    """The parts of a JSON pointer (RFC 6901)."""
    text = operation.get(name)
    if not isinstance(text, str) or (text and not text.startswith("/")):
        raise PatchError(f"{name} must be a JSON pointer such as /spec/replicas")
    return [part.replace("~1", "/").replace("~0", "~") for part in text.split("/")[1:]]


def _index(members: list[Any], part: str, *, end: bool) -> int:
    """A list's index; with `end`, the place after the last member counts. Negative ones count from the end, as
    Kubernetes has it.
    """
    if part == "-" and end:
        return len(members)
    if part.startswith("-") and part[1:].isdigit() and part[1:].isascii() and len(part) <= INDEX_DIGITS_MAX:
        index = len(members) + end + int(part)
        if index < 0 or part[1] == "0":
            raise PatchError(f"index {part} is out of range for a list of {len(members)} items")
        return index
    if not part.isascii() or not part.isdigit() or (part[0] == "0" and part != "0") or len(part) > INDEX_DIGITS_MAX:
        raise PatchError(f"{part!r} is not a valid list index")
    index = int(part)
    if index >= len(members) + end:
        raise PatchError(f"index {part} is out of range for a list of {len(members)} items")
    return index


def _step(holder: Any, part: str) -> Any:
    if isinstance(holder, dict):
        if part not in holder:
            raise PatchError(f"the path does not exist: missing key {part!r}")
        return holder[part]
    if isinstance(holder, list):
        return holder[_index(holder, part, end=False)]
    raise PatchError(f"the path does not exist: the parent of {part!r} is not an object or a list")


def _find(document: Any, path: list[str]) -> Any:
    for part in path:
        document = _step(document, part)
    return document


def _find_member(document: Any, path: list[str]) -> Any:
    """The value at a path; None for an object's field that is not there."""
    holder = _find(document, path[:-1])
    return holder.get(path[-1]) if path and isinstance(holder, dict) else _find(holder, path[-1:])


def _set(document: Any, path: list[str], value: Any) -> Any:
    holder = _find(document, path[:-1])
    if isinstance(holder, list):
        holder[_index(holder, path[-1], end=False)] = value
    elif isinstance(holder, dict):
        holder[path[-1]] = value
    else:
        raise PatchError(f"the path does not exist: the parent of {path[-1]!r} is not an object or a list")
    return document


def _add(document: Any, path: list[str], value: Any) -> Any:
    if not path:
        return value
    holder = _find(document, path[:-1])
    if isinstance(holder, list):
        holder.insert(_index(holder, path[-1], end=True), value)
    elif isinstance(holder, dict):
        holder[path[-1]] = value
    else:
        raise PatchError(f"cannot add {path[-1]!r}: its parent is not an object or a list")
    return document


def _remove(document: Any, path: list[str]) -> tuple[Any, Any]:
    if not path:
        raise PatchError("the whole document cannot be removed")
    holder, value = _find(document, path[:-1]), _find(document, path)
    if isinstance(holder, list):
        del holder[_index(holder, path[-1], end=False)]
    else:
        del holder[path[-1]]
    return document, value


def _same(left: Any, right: Any) -> bool:
    """Equality in JSON's sense: true is not 1."""
    if isinstance(left, bool) or isinstance(right, bool):
        return left is right
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(_same(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(_same, left, right))
    return bool(left == right)
