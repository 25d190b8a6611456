"""Converts between stored bytes and the documents of an API version.

Most kinds have one version, whose bytes are stored and served as they are: for them everything here returns its
argument after checking `Resource.served_as_stored`. For the others (further versions of a built-in kind, custom
resources) a request is handled in its own version. Objects are converted right after they are read from the store, and
right before they are written. Selectors, tables, admission and validation in between never see another version.

One webhook call converts many documents. If it fails, the whole read fails: a list without some of its objects would be
taken as complete.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from steersman.document import Document
from steersman_control import registry
from steersman_control.registry import Resource
from steersman_control.registry.custom.conversion import CustomConversion
from steersman_control.store.interface import EventBatch, KeyValue

Spliced = tuple[bytes, int]  # bytes, and where the revision is inserted


async def document_of(resource: Resource, kv: KeyValue) -> Document:
    """Decode a stored object into the resource's version. Raises ApiError."""
    document = registry.decode_stored(kv.value)
    if resource.conversion is None or resource.conversion.is_stored_as_served(kv.value):
        return document
    (converted,) = await resource.conversion.from_storage([document])
    return converted


async def values(resource: Resource, stored: Sequence[bytes]) -> Sequence[bytes]:
    """Convert stored bytes to the resource's version. Raises ApiError."""
    conversion = resource.conversion
    if conversion is None:
        return stored
    served = list(stored)
    to_convert = [index for index, value in enumerate(served) if not conversion.is_stored_as_served(value)]
    if to_convert:
        converted = await conversion.from_storage([registry.decode_stored(served[index]) for index in to_convert])
        for index, document in zip(to_convert, converted, strict=True):
            served[index] = encoded(document)
    return served


async def states(resource: Resource, kvs: Sequence[KeyValue]) -> Sequence[KeyValue]:
    """Convert the values of stored keys to the resource's version. Raises ApiError."""
    if resource.served_as_stored:
        return kvs
    served = await values(resource, [kv.value for kv in kvs])
    return [msgspec.structs.replace(kv, value=value) for kv, value in zip(kvs, served, strict=True)]


async def batch(resource: Resource, changes: EventBatch) -> EventBatch:
    """Convert the values of events to the resource's version. Raises ApiError."""
    if resource.served_as_stored or not changes.events:
        return changes
    stored: list[bytes] = []
    for event in changes.events:
        stored += [event.value] if event.value is not None else []
        stored += [event.previous.value] if event.previous is not None else []
    served = iter(await values(resource, stored))
    events = []
    for event in changes.events:
        value = next(served) if event.value is not None else None
        previous = event.previous
        if previous is not None:
            previous = msgspec.structs.replace(previous, value=next(served))
        events.append(msgspec.structs.replace(event, value=value, previous=previous))
    return msgspec.structs.replace(changes, events=tuple(events))


class Encoded(NamedTuple):
    """A document's bytes for the store. If it had to be converted, `served` has its bytes in the request's version."""

    value: bytes
    splice: int
    served: Spliced | None = None
    warnings: Sequence[str] = ()


async def to_stored(
    resource: Resource, document: Document, previous: bytes | None = None, *, restores: bool = False
) -> Encoded:
    """Return the bytes to store for a document of the resource's version. Raises ApiError.

    `previous` is the stored object that it replaces, and `restores` says that it is a copy of an earlier object.
    """
    conversion = resource.conversion
    if conversion is None:
        return Encoded(*registry.encode(document))
    if not isinstance(conversion, CustomConversion):
        served = registry.encode(document)
        return Encoded(*registry.encode(await conversion.to_storage(registry.copy(document))), served)
    if conversion.is_storage_version:
        stored, warnings = conversion.pruned(document, previous, restores=restores)
        value = registry.encode(stored)
        if previous is None or conversion.is_stored_as_served(previous):
            return Encoded(*value, value, warnings)
        stored = registry.copy(stored)  # it was read from another version, and may lack this version's defaults
    else:
        stored, warnings = conversion.pruned(
            await conversion.to_storage(registry.copy(document)), previous, restores=restores
        )
        value = registry.encode(stored)
    (read_back,) = await conversion.from_storage([stored])
    return Encoded(*value, registry.encode(read_back), warnings)


async def convert_version(document: Document, source: Resource, target: Resource, *, prune: bool = True) -> Document:
    """Return a copy of a document in another version of its kind. Raises ApiError.

    Without `prune`, a custom resource keeps its nulls and the fields that the target's schema lacks.
    """
    document = registry.copy(document)
    if source is target:
        return document
    if source.conversion is not None:
        document = await source.conversion.to_storage(document)
    if isinstance(target.conversion, CustomConversion):
        convert = target.conversion.to_served if prune else target.conversion.to_served_unpruned
        (document,) = await convert([document])
    elif target.conversion is not None:
        (document,) = await target.conversion.from_storage([document])
    return document


async def is_stored(resource: Resource, document: Document, current: KeyValue) -> bool:
    """Return whether the store already holds an unchanged document in the current storage version.

    An object in an older version must be rewritten even by an update that changes nothing. A built-in kind has only
    one storage version, and converting it back can lose details, such as the order of an autoscaler's metrics.
    """
    if not isinstance(resource.conversion, CustomConversion):
        return True
    converted = await resource.conversion.to_storage(registry.copy(document))
    converted, _ = resource.conversion.pruned(converted, current.value, restores=False)
    stored = registry.decode_stored(current.value)
    converted["metadata"]["resourceVersion"] = stored["metadata"].get("resourceVersion")
    return converted == stored


def encoded(document: Document) -> bytes:
    """Encode a document as the store would return it, with its revision filled in."""
    value, splice = registry.encode(document)
    revision = str(document["metadata"].get("resourceVersion", "")).encode()
    return b"%b%b%b" % (value[:splice], revision, value[splice:])
