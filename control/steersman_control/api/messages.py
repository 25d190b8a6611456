"""Wraps stored bytes in gRPC messages without decoding them.

Stored documents begin with `{"metadata":{"resourceVersion":"REVISION","uid":"UID"` (the codec guarantees it). So the
UID can be sliced out of the bytes without parsing the document.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.heads import head_of
from steersman_control.registry import Resource, codec
from steersman_control.store.interface import Cause, KeyValue

_UID_KEY: Final = b',"uid":"'
_UID_LENGTH: Final = 36  # an RFC 4122 UUID in text

_EMPTY: Final = b'{"metadata":{"resourceVersion":"",'
_START: Final = b'{"metadata":{"resourceVersion":"'

BATCH_LIMIT = 1_000  # writes in one batch: limits it to about 3 MiB of log, and bounds its time in the event loop


def uid_of(value: bytes) -> str:
    """Return `metadata.uid` of a stored object."""
    end = value.find(b'"', codec.SPLICE)
    start = end + 1 + len(_UID_KEY)
    if value.startswith(_UID_KEY, end + 1) and value[start + _UID_LENGTH : start + _UID_LENGTH + 1] == b'"':
        return value[start : start + _UID_LENGTH].decode()
    return head_of(value).metadata.uid


def restamped(value: bytes, revision: int) -> bytes:
    """Replace the revision in stored bytes. A watch does this for an object that its selector no longer matches."""
    if not value.startswith(_START):
        return value
    return b"%b%d%b" % (value[: codec.SPLICE], revision, value[value.index(b'"', codec.SPLICE) :])


def unstamped(value: bytes) -> bytes | None:
    """Return an object's stored bytes with an empty revision, to store them again. Return None for any other value."""
    if not value.startswith(_START):
        return None
    return value[: codec.SPLICE] + value[value.index(b'"', codec.SPLICE) :]


def without_revision(value: bytes) -> bytes:
    """Remove the empty `resourceVersion` from bytes that have no revision yet."""
    return value.replace(_EMPTY, b'{"metadata":{', 1) if value.startswith(_EMPTY) else value


def object_of(resource: Resource, key: str, value: bytes, revision: int, cause: Cause | None = None) -> pb.Object:
    """Wrap stored bytes in an Object message."""
    message = pb.Object()
    describe(message, resource, key, value, revision, cause)
    return message


def describe(
    message: pb.Object, resource: Resource, key: str, value: bytes, revision: int, cause: Cause | None = None
) -> None:
    """Fill in an Object message from stored bytes. For a nested message, filling it in place saves a copy."""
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
    """Wrap a stored key and value in an Object message."""
    return object_of(resource, kv.key, kv.value, kv.mod_revision)


def array_of(values: Iterable[bytes]) -> bytes:
    """Join JSON documents into an array. Lists are sent this way to avoid one call for each object."""
    return b"[%b]" % b",".join(values)
