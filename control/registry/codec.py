"""Decodes and encodes JSON documents, and enforces their size limits.

In: JSON only (clients turn YAML into it), of bounded size, depth and number of values, which later code relies on. Out:
the bytes that the store keeps and every reader gets; they begin with `{"metadata":{"resourceVersion":"","uid":"UID"`,
and the store writes the revision in there when it applies the write.
"""

from __future__ import annotations

import json
from collections import Counter
from typing import Any, Final

import msgspec

from control.registry.context import IGNORE, STRICT
from control.registry.fielderrors import CAUSE_LIMIT, PATH_LIMIT, at
from steersman.errors import ApiError, bad_request, too_large

REQUEST_LIMIT: Final = 3 << 20  # bytes of a request's body: Kubernetes' own limit
DOCUMENT_LIMIT: Final = 3 << 19  # bytes of a stored object (1.5 MiB): etcd's limit, so that either backend can hold it
DEPTH_LIMIT: Final = 100  # levels of nesting; Kubernetes' deepest kinds have about 20, CRD schemas may have 60
VALUE_LIMIT: Final = 200_000  # values in a body, at any depth; the largest public CRDs have about 35,000
OBJECT_LIST_LIMIT: Final = 20_000  # objects in one list: each is defaulted, validated and given an owner

_PREFIX: Final = b'{"metadata":{"resourceVersion":"'
SPLICE: Final = len(_PREFIX)  # where the revision goes

_decode = msgspec.json.Decoder().decode
_encode = msgspec.json.Encoder().encode


def parse(data: bytes, mode: str = STRICT) -> tuple[dict[str, Any], list[str]]:
    """Parse a JSON object; return it and the warnings.

    Raises:
        ApiError: 400 for what is not a JSON object, is nested too deep, or (Strict) repeats a key; 413 when too large.
    """
    document, warnings = parse_value(data, mode)
    if not isinstance(document, dict):
        raise bad_request(f"the body must be a JSON object, not {_name(document)}")
    return document, warnings


def parse_value(data: bytes, mode: str = STRICT) -> tuple[Any, list[str]]:
    """Parse any JSON value (a JSON patch is an array); otherwise as `parse`."""
    if len(data) > REQUEST_LIMIT:
        raise too_large(f"the body has {len(data)} bytes: at most {REQUEST_LIMIT} are accepted")
    try:
        value = _decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise bad_request(f"the body is not JSON: {error}") from None
    except RecursionError:
        raise _too_deep() from None
    if data.count(b"{") + data.count(b"[") > DEPTH_LIMIT and _deeper_than(value, DEPTH_LIMIT):
        raise _too_deep()
    if len(data) > 2 * OBJECT_LIST_LIMIT:  # a shorter body cannot exceed either limit
        _check_counts(value)
    # A compact body without repeated keys is as long as its own encoding, which costs a microsecond to find out. Only where the
    # lengths differ (white space, escapes, repeated keys) is it parsed again to check the keys.
    if mode == IGNORE or len(_encode(value)) == len(data):
        return value, []
    messages = [f'duplicate field "{path[:PATH_LIMIT]}"' for path in duplicate_fields(data)[:CAUSE_LIMIT]]
    if messages and mode == STRICT:
        raise bad_request(f"strict decoding error: {', '.join(messages)}")
    return value, messages


class _Metadata(msgspec.Struct, gc=False):
    name: Any = None
    namespace: Any = None


class _Head(msgspec.Struct, gc=False):
    metadata: _Metadata = msgspec.field(default_factory=_Metadata)
    apiVersion: Any = None  # noqa: N815 - as the document says it
    kind: Any = None


_decode_head = msgspec.json.Decoder(_Head).decode


def identity(data: bytes) -> dict[str, Any]:
    """Parse only the fields that identify a document: apiVersion, kind, metadata.name and .namespace.

    This takes a tenth of the time of a full parse. Skipped fields are not checked; the later full parse does that. A
    document that cannot be read even this far is refused as by `parse`.
    """
    if len(data) <= REQUEST_LIMIT:
        try:
            head = _decode_head(data)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            pass
        else:
            named = {"name": head.metadata.name, "namespace": head.metadata.namespace}
            return {"apiVersion": head.apiVersion, "kind": head.kind, "metadata": named}
    return parse(data, IGNORE)[0]


def encode(document: dict[str, Any]) -> tuple[bytes, int]:
    """The bytes to store and the offset in them at which the store inserts the revision.

    Raises:
        ApiError: 413, the document is larger than an object may be.
    """
    metadata = document["metadata"]
    first = {"resourceVersion": "", "uid": metadata["uid"]} if "uid" in metadata else {"resourceVersion": ""}
    ordered = {"metadata": None, **document}  # it comes first
    ordered["metadata"] = {**first, **metadata, "resourceVersion": ""}
    value = _encode(ordered)
    if len(value) > DOCUMENT_LIMIT:
        raise too_large(
            f"request is too large: the object has {len(value)} bytes, at most {DOCUMENT_LIMIT} can be stored"
        )
    return value, SPLICE


def decode_stored(value: bytes) -> dict[str, Any]:
    """The document of stored bytes."""
    return _decode(value)


def copy(document: dict[str, Any]) -> dict[str, Any]:
    """A copy that shares nothing: a trip through bytes, which is faster than a walk."""
    return _decode(_encode(document))


def text(value: Any) -> str:
    """A value as JSON text."""
    return _encode(value).decode()


def duplicate_fields(data: bytes) -> list[str]:
    """Paths of the keys that occur twice in one object."""
    pairs = json.loads(data, object_pairs_hook=_Object)
    found: list[str] = []
    _find_repeated(pairs, "", found)
    return found


class _Object(dict[str, Any]):
    """A parsed object that remembers which keys came twice."""

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self.repeated: list[str] = []
        if len(self) < len(pairs):
            self.repeated = [key for key, count in Counter(key for key, _ in pairs).items() if count > 1]


def _find_repeated(value: Any, path: str, found: list[str]) -> None:
    if isinstance(value, _Object):
        found += [at(path, key) for key in value.repeated]
        for key, inner in value.items():
            _find_repeated(inner, at(path, key), found)
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            _find_repeated(inner, at(path, index), found)


def _deeper_than(value: Any, limit: int) -> bool:
    """Level by level, and without empty containers, which managedFields are full of."""
    level = [value]
    for _ in range(limit):
        below: list[Any] = []
        for container in level:
            for member in container.values() if type(container) is dict else container:
                if member and (type(member) is dict or type(member) is list):
                    below.append(member)
        if not below:
            return False
        level = below
    return True


def check_depth(document: Any) -> None:
    """For a document that did not come through `parse`. Raises ApiError 400."""
    if isinstance(document, dict | list) and _deeper_than(document, DEPTH_LIMIT):
        raise _too_deep()


def _check_counts(document: Any) -> None:
    """Enforce the limits on the number of values.

    Raises ApiError 413 when a document has too many values, or a list too many objects.
    """
    count = 0
    waiting = [("the body", document)] if isinstance(document, dict | list) else []
    while waiting:
        name, container = waiting.pop()
        count += len(container)
        if count > VALUE_LIMIT:
            raise too_many_values()
        if type(container) is dict:
            waiting += [item for item in container.items() if item[1] and type(item[1]) in (dict, list)]
            continue
        if len(container) > OBJECT_LIST_LIMIT:
            objects = sum(member is None or type(member) is dict for member in container)  # null is read as {}
            if objects > OBJECT_LIST_LIMIT:
                raise too_large(
                    f"the list {name[:100]!r} has {objects} objects: at most {OBJECT_LIST_LIMIT} are accepted"
                )
        waiting += [(name, member) for member in container if member and type(member) in (dict, list)]


def too_many_values() -> ApiError:
    return too_large(f"the body has more than {VALUE_LIMIT} fields and list items: split it into several objects")


def _too_deep() -> ApiError:
    return bad_request(f"the body is nested too deeply: at most {DEPTH_LIMIT} levels are accepted")


def _name(value: Any) -> str:
    return {list: "an array", str: "a string", bool: "a boolean", type(None): "null"}.get(type(value), "a number")
