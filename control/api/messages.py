"""Wraps stored bytes in gRPC messages without decoding them.

Stored documents begin with `{"metadata":{"resourceVersion":"REVISION","uid":"UID"` (the codec sees to it), so what the
typed fields repeat is cut out of the bytes; the document itself is never touched.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from control.registry import Resource, codec
from control.store.interface import Cause, KeyValue
from steersman.v1 import objects_pb2 as pb

_UID_KEY: Final = b',"uid":"'
_UID_LENGTH: Final = 36  # an RFC 4122 UUID in text

_EMPTY: Final = b'{"metadata":{"resourceVersion":"",'
_START: Final = b'{"metadata":{"resourceVersion":"'


class _Metadata(msgspec.Struct, gc=False):
    uid: str = ""


class _Head(msgspec.Struct, gc=False):
    metadata: _Metadata


_head = msgspec.json.Decoder(_Head)


def uid_of(value: bytes) -> str:
    """metadata.uid of stored bytes."""
    end = value.find(b'"', codec.SPLICE)
    start = end + 1 + len(_UID_KEY)
    if value.startswith(_UID_KEY, end + 1) and value[start + _UID_LENGTH : start + _UID_LENGTH + 1] == b'"':
        return value[start : start + _UID_LENGTH].decode()
    return _head.decode(value).metadata.uid


def restamped(value: bytes, revision: int) -> bytes:
    """Stored bytes as if written at `revision`: how a watch reports an object that its selector no longer matches."""
    if not value.startswith(_START):
        return value
    return b"%b%d%b" % (value[: codec.SPLICE], revision, value[value.index(b'"', codec.SPLICE) :])


def without_revision(value: bytes) -> bytes:
    """Stored bytes that have no revision yet, as clients see them: without the empty member in its place."""
    return value.replace(_EMPTY, b'{"metadata":{', 1) if value.startswith(_EMPTY) else value


def object_of(resource: Resource, key: str, value: bytes, revision: int, cause: Cause | None = None) -> pb.Object:
    """The wire representation of stored bytes."""
    message = pb.Object()
    describe(message, resource, key, value, revision, cause)
    return message


def describe(
    message: pb.Object, resource: Resource, key: str, value: bytes, revision: int, cause: Cause | None = None
) -> None:
    """Fill in the wire representation of stored bytes; where it is part of another message, nothing is copied twice."""
    message.api_version = resource.api_version
    message.kind = resource.kind
    message.namespace, _, message.name = key[len(resource.prefix) :].rpartition("/")
    message.uid = uid_of(value)
    message.revision = revision
    message.json = value
    if cause is not None:
        message_cause = message.cause
        message_cause.revision, message_cause.actor = cause.revision, cause.actor
        message_cause.SetInParent()


def object_of_kv(resource: Resource, kv: KeyValue) -> pb.Object:
    """The wire representation of a key's state."""
    return object_of(resource, kv.key, kv.value, kv.mod_revision)


def array_of(values: Iterable[bytes]) -> bytes:
    """JSON documents in one array: how lists travel, so that no object of theirs costs a call."""
    return b"[%b]" % b",".join(values)
