"""Stored objects in the form that REST clients get, with a cache for objects that are listed repeatedly.

Custom resources are sent as they are stored. For built-in kinds, see `control.registry.serialization`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from control.registry import Resource

# Bytes of stored and serialized objects in the cache: about 6,000 pods. Each further pod in a list costs about 10 µs.
CACHE_BYTES: Final = 48 << 20


class SerializedObjects:
    """Serializes objects for one member. Long lists call it from threads, where a race only costs a cache entry."""

    def __init__(self, capacity: int = CACHE_BYTES) -> None:
        self._capacity = capacity
        self._items: dict[bytes, bytes] = {}  # by stored bytes, which keep their hash
        self._size = 0
        self._overflow = 0  # bytes that did not fit since the cache became full

    def whole(self, resource: Resource, stored: bytes) -> bytes:
        """Return one object. Watches and writes send each state once, so it is not added to the cache."""
        serializer = resource.serializer
        if serializer is None:
            return stored
        return serializer.whole(self._items.get(stored) or serializer.item(stored))

    def items(self, resource: Resource, values: Sequence[bytes]) -> Sequence[bytes]:
        """Return the items of a list."""
        serializer = resource.serializer
        if serializer is None:
            return values
        if not resource.served_as_stored:  # their bytes are built for each request
            return [serializer.item(stored) for stored in values]
        if self._overflow > self._capacity // 4:  # start again, to release the states that are out of date
            self._items, self._size, self._overflow = {}, 0, 0
        cached = self._items.get
        return [cached(stored) or self._add(stored, serializer.item(stored)) for stored in values]

    def _add(self, stored: bytes, item: bytes) -> bytes:
        size = len(stored) + len(item)
        if self._size + size > self._capacity:
            self._overflow += size
        else:
            self._items[stored] = item
            self._size += size
        return item
