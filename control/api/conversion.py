"""Converts between stored bytes and the documents of an API version.

Most kinds have one version, whose bytes are stored and shown as they are: for them everything here returns its argument
after checking `Resource.served_as_stored`. For the others (further versions of a built-in kind, custom resources) a
request is carried out in the version it is made in: what is read is converted from what is stored right after it leaves
the store, what is written right before it enters it. Selectors, tables, admission and validation in between never see
another version.

Many documents are converted by one call of a webhook. One that fails refuses the whole read: a list without some of its
objects would be taken as complete.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from control import registry
from control.registry import Resource
from control.store.interface import Event, EventBatch, KeyValue

Document = dict[str, Any]
Spliced = tuple[bytes, int]  # bytes, and where the revision is inserted


async def document_of(resource: Resource, kv: KeyValue) -> Document:
    """The decoded document of a key's state, in the resource's version. Raises ApiError."""
    document = registry.decode_stored(kv.value)
    if resource.conversion is None or resource.conversion.is_stored_as_served(kv.value):
        return document
    (converted,) = await resource.conversion.from_storage([document])
    return converted


async def values(resource: Resource, stored: Sequence[bytes]) -> Sequence[bytes]:
    """Stored bytes in the resource's version. Raises ApiError."""
    conversion = resource.conversion
    if conversion is None:
        return stored
    shown = list(stored)
    different = [index for index, value in enumerate(shown) if not conversion.is_stored_as_served(value)]
    if different:
        converted = await conversion.from_storage([registry.decode_stored(shown[index]) for index in different])
        for index, document in zip(different, converted, strict=True):
            shown[index] = encoded(document)
    return shown


async def states(resource: Resource, kvs: Sequence[KeyValue]) -> Sequence[KeyValue]:
    """Keys' states with their values in the resource's version. Raises ApiError."""
    if resource.served_as_stored:
        return kvs
    shown = await values(resource, [kv.value for kv in kvs])
    return [msgspec.structs.replace(kv, value=value) for kv, value in zip(kvs, shown, strict=True)]


async def batch(resource: Resource, changes: EventBatch) -> EventBatch:
    """Events with their values in the resource's version. Raises ApiError."""
    if resource.served_as_stored or not changes.events:
        return changes
    stored: list[bytes] = []
    for event in changes.events:
        stored += [event.value] if event.value is not None else []
        stored += [event.previous.value] if event.previous is not None else []
    shown = iter(await values(resource, stored))
    events = []
    for event in changes.events:
        value = next(shown) if event.value is not None else None
        previous = event.previous
        if previous is not None:
            previous = msgspec.structs.replace(previous, value=next(shown))
        events.append(_event(event, value, previous))
    return msgspec.structs.replace(changes, events=tuple(events))


def _event(event: Event, value: bytes | None, previous: KeyValue | None) -> Event:
    return msgspec.structs.replace(event, value=value, previous=previous)


class Encoded(NamedTuple):
    """What is stored of a document, and what is shown of it where that is another version."""

    value: bytes
    splice: int
    shown: Spliced | None = None


async def to_stored(resource: Resource, document: Document) -> Encoded:
    """The bytes to store for a document of the resource's version. Raises ApiError."""
    if resource.conversion is None:
        return Encoded(*registry.encode(document))
    shown = registry.encode(document)
    return Encoded(*registry.encode(await resource.conversion.to_storage(registry.copy(document))), shown)


async def convert_version(document: Document, source: Resource, target: Resource) -> Document:
    """A document of one version of its kind in another one; the argument stays as it is. Raises ApiError."""
    document = registry.copy(document)
    if source is target:
        return document
    if source.conversion is not None:
        document = await source.conversion.to_storage(document)
    if target.conversion is not None:
        (document,) = await target.conversion.from_storage([document])
    return document


async def is_stored(resource: Resource, document: Document, current: KeyValue) -> bool:
    """Whether storing a document that equals what is shown would change nothing: it may be stored in an older version,
    and is then rewritten.
    """
    if resource.conversion is None:
        return True
    wanted = await resource.conversion.to_storage(registry.copy(document))
    present = registry.decode_stored(current.value)
    wanted["metadata"]["resourceVersion"] = present["metadata"].get("resourceVersion")
    return wanted == present


def encoded(document: Document) -> bytes:
    """A document as it would be read from the store: with its revision in place."""
    value, splice = registry.encode(document)
    revision = str(document["metadata"].get("resourceVersion", "")).encode()
    return b"%b%b%b" % (value[:splice], revision, value[splice:])
