"""Decodes and encodes JSON documents, and enforces their size limits.

Input is always JSON, because clients convert YAML. Later code relies on the limits on its size, depth and number of
values. Output is the bytes that are stored and sent to readers. They begin with
`{"metadata":{"resourceVersion":"","uid":"UID"`, and the store inserts the revision there when it applies the write.
"""

from __future__ import annotations

import json
from collections import Counter
from typing import Any, Final

import msgspec

from steersman.errors import ApiError, bad_request, too_large
from steersman_control.registry.context import IGNORE, STRICT
from steersman_control.registry.fielderrors import CAUSE_LIMIT, PATH_LIMIT, at

REQUEST_LIMIT: Final = 3 << 20  # bytes of a request's body: Kubernetes' own limit
DOCUMENT_LIMIT: Final = 3 << 19  # bytes of a stored object (1.5 MiB): etcd's limit, so that either backend can hold it
DEPTH_LIMIT: Final = 100  # levels of nesting; Kubernetes' deepest kinds have about 20, CRD schemas may have 60
VALUE_LIMIT: Final = 200_000  # values in a body, at any depth; the largest public CRDs have about 35,000
OBJECT_LIST_LIMIT: Final = 20_000  # objects in one list: each is defaulted, validated and given an owner

_PREFIX: Final = b'{"metadata":{"resourceVersion":"'
SPLICE: Final = len(_PREFIX)  # the offset at which the store inserts the revision

_decode = msgspec.json.Decoder().decode
_encode = msgspec.json.Encoder().encode


def parse(data: bytes, mode: str = STRICT) -> tuple[dict[str, Any], list[str]]:
    """Parse a JSON object; return it and the warnings.

    Raises:
        ApiError: 400, the body is not a JSON object, is nested too deeply, or (Strict) repeats a key; 413, it is too large.
    """
    document, warnings = parse_value(data, mode)
    if not isinstance(document, dict):
        raise bad_request(f"the body must be a JSON object, not {_type_name(document)}")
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
    # A compact body without duplicate keys is exactly as long as its re-encoding, which takes a microsecond to check.
    # The body is parsed again to look for duplicates only if the lengths differ even without its white space.
    if mode == IGNORE:
        return value, []
    length = len(_encode(value))
    if length == len(data) or length == len(msgspec.json.format(data, indent=-1)):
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
    apiVersion: Any = None  # noqa: N815 - the JSON field's name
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
            metadata = {"name": head.metadata.name, "namespace": head.metadata.namespace}
            return {"apiVersion": head.apiVersion, "kind": head.kind, "metadata": metadata}
    return parse(data, IGNORE)[0]


def type_of(document: dict[str, Any]) -> tuple[str, str]:
    """Return a manifest's apiVersion and kind. Raises ApiError 400 if either is missing."""
    for name in ("apiVersion", "kind"):
        if not isinstance(document.get(name), str) or not document[name]:
            raise bad_request(f"Object '{name}' is missing: every manifest must set apiVersion and kind")
    return document["apiVersion"], document["kind"]


def default_type(document: dict[str, Any], api_version: str, kind: str) -> tuple[Any, Any]:
    """Fill in an apiVersion or kind that is absent, null or empty, as generated clients send it. Return both."""
    for name, default in ("apiVersion", api_version), ("kind", kind):
        if document.get(name) in (None, ""):
            document[name] = default
    return document["apiVersion"], document["kind"]


def encode(document: dict[str, Any]) -> tuple[bytes, int]:
    """Return the bytes to store and the offset in them at which the store inserts the revision.

    Raises:
        ApiError: 413, the document is larger than an object may be.
    """
    metadata = document["metadata"]
    first = {"resourceVersion": "", "uid": metadata["uid"]} if "uid" in metadata else {"resourceVersion": ""}
    ordered = {"metadata": None, **document}  # puts metadata first
    ordered["metadata"] = {**first, **metadata, "resourceVersion": ""}
    value = _encode(ordered)
    if len(value) > DOCUMENT_LIMIT:
        raise too_large(
            f"request is too large: the object has {len(value)} bytes, at most {DOCUMENT_LIMIT} can be stored"
        )
    return value, SPLICE


def decode_stored(value: bytes) -> dict[str, Any]:
    """Parse stored bytes, without checking limits."""
    return _decode(value)


def copy(document: dict[str, Any]) -> dict[str, Any]:
    """Return a deep copy. Encoding and decoding is faster than copying recursively."""
    return _decode(_encode(document))


def text(value: Any) -> str:
    """Encode a value as JSON text."""
    return _encode(value).decode()


def duplicate_fields(data: bytes) -> list[str]:
    """Return the paths of the keys that occur more than once in the same object."""
    pairs = json.loads(data, object_pairs_hook=_Object)
    paths: list[str] = []
    _find_repeated(pairs, "", paths)
    return paths


class _Object(dict[str, Any]):
    """A parsed JSON object that records its duplicate keys."""

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self.repeated: list[str] = []
        if len(self) < len(pairs):
            self.repeated = [key for key, count in Counter(key for key, _ in pairs).items() if count > 1]


def _find_repeated(value: Any, path: str, paths: list[str]) -> None:
    if isinstance(value, _Object):
        paths += [at(path, key) for key in value.repeated]
        for key, child in value.items():
            _find_repeated(child, at(path, key), paths)
    elif isinstance(value, list):
        for index, child in enumerate(value):
            _find_repeated(child, at(path, index), paths)


def _deeper_than(value: Any, limit: int) -> bool:
    """Whether a value is nested deeper than `limit`. Skips empty containers, of which managedFields has many."""
    level = [value]
    for _ in range(limit):
        next_level: list[Any] = []
        for container in level:
            for member in container.values() if type(container) is dict else container:
                if member and (type(member) is dict or type(member) is list):
                    next_level.append(member)
        if not next_level:
            return False
        level = next_level
    return True


def check_depth(document: Any) -> None:
    """Enforce the depth limit on a document that did not come from `parse`. Raises ApiError 400."""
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


def _type_name(value: Any) -> str:
    return {list: "an array", str: "a string", bool: "a boolean", type(None): "null"}.get(type(value), "a number")
