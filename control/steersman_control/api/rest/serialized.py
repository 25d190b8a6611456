"""Stored objects in the form that REST clients get, with a cache for objects that are read repeatedly.

Custom resources are sent as they are stored. For built-in kinds, see `steersman_control.registry.serialization`.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Final

import msgspec

from steersman_control.registry import SCALES, Resource

PRUNE_BYTES: Final = 1 << 20  # the cache is pruned at this size, plus twice its size after the last pruning


class SerializedObjects:
    """Serializes objects for one member. Long lists call it from threads, where a race only costs a cache entry."""

    def __init__(self, capacity: int) -> None:
        """`capacity` counts stored and serialized bytes: 64 MiB hold about 8,000 pods."""
        self._capacity = capacity
        self._items: dict[bytes, bytes] = {}  # keyed by the stored bytes, whose hash Python caches
        self._size = 0
        self._overflow = 0  # bytes that did not fit since the cache became full
        self._prune_at = PRUNE_BYTES

    def whole(self, resource: Resource, stored: bytes, *, cache: bool = False) -> bytes:
        """Return one object. Watches and writes send each state once, so they do not add it to the cache."""
        serializer = resource.serializer
        if serializer is None:
            return stored
        if resource is SCALES:
            return serializer.whole(serializer.item(_without_empty_fields(stored)))
        if cache and stored not in self._items:
            return serializer.whole(self.items(resource, (stored,))[0])
        return serializer.whole(self._items.get(stored) or serializer.item(stored))

    def is_ready(self, resource: Resource, stored: bytes) -> bool:
        """Whether an object can be sent without serializing it."""
        return resource.serializer is None or stored in self._items

    def items(self, resource: Resource, values: Sequence[bytes]) -> Sequence[bytes]:
        """Return the items of a list."""
        serializer = resource.serializer
        if serializer is None:
            return values
        if not resource.served_as_stored:  # converted objects are built for each request, so they are not cached
            return [serializer.item(stored) for stored in values]
        if self._overflow > self._capacity // 4:  # clear the cache to drop outdated objects
            self._items, self._size, self._overflow, self._prune_at = {}, 0, 0, PRUNE_BYTES
        elif self._size > self._prune_at:
            self._prune()
        cached = self._items.get
        return [cached(stored) or self._add(stored, serializer.item(stored)) for stored in values]

    def _prune(self) -> None:
        """Drop the objects that only this cache still holds. The store releases an outdated value when it compresses it.

        Bytes cannot have weak references, so each key's reference count is compared with that of an unused key.
        """
        items = self._items
        items[bytes(2)] = b""
        counts = {stored: sys.getrefcount(stored) for stored in list(items)}
        self._items = {stored: items[stored] for stored, count in counts.items() if count > counts[bytes(2)]}
        self._size = sum(len(stored) + len(item) for stored, item in list(self._items.items()))
        self._prune_at = 2 * self._size + PRUNE_BYTES

    def _add(self, stored: bytes, item: bytes) -> bytes:
        size = len(stored) + len(item)
        if self._size + size > self._capacity:
            self._overflow += size
        else:
            self._items[stored] = item
            self._size += size
        return item


def _without_empty_fields(value: bytes) -> bytes:
    """Omit the empty fields of a Scale, as Kubernetes does. Clients of the gRPC API expect them."""
    scale = msgspec.json.decode(value)
    if not scale["spec"].get("replicas"):
        scale["spec"].pop("replicas", None)
    if not scale["status"].get("selector"):
        scale["status"].pop("selector", None)
    return msgspec.json.encode(scale)
