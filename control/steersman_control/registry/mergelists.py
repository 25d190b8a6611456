"""The identity and the order of list items, which strategic merge patches and client-side apply share.

An item is identified by its merge key. The merge key of a port is its number, so Kubernetes confuses 53/TCP with 53/UDP.
Here, items that share a merge key are told apart by their other keys (x-kubernetes-list-map-keys).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable
from typing import Any

import msgspec

from steersman.errors import bad_request
from steersman_control.registry.schemas import KEY_DEFAULTS, Schema

Identity = Callable[[Any], Hashable]
IndexedItem = tuple[int | None, Any]  # an item's original index (None if it is new), and the item


def hashable(value: Any) -> Hashable:
    return msgspec.json.encode(value) if isinstance(value, dict | list) else value


def merge_key_of(schema: Schema, item: Any, path: str) -> Hashable:
    """Return the value of an item's merge key, or a scalar item itself. Raises ApiError 400."""
    if not schema.merge_key:
        return hashable(item)
    if not isinstance(item, dict) or schema.merge_key not in item:
        raise bad_request(f"each item of {path} must contain the merge key {schema.merge_key!r}")
    return hashable(item[schema.merge_key])


def full_key_of(schema: Schema, item: dict[str, Any]) -> Hashable:
    """Return the values of all of an item's keys, with defaults for those that it omits."""
    return tuple(hashable(item.get(name) or KEY_DEFAULTS.get(name)) for name in schema.list_keys)


def ambiguous_keys(schema: Schema, path: str, *lists: list[Any]) -> set[Hashable]:
    """Return the merge keys that several items of one list share, if the items have further keys."""
    ambiguous: set[Hashable] = set()
    if len(schema.list_keys) > 1 and schema.merge_key in schema.list_keys:
        for items in lists:
            counts = Counter(merge_key_of(schema, item, path) for item in items)
            ambiguous.update(key for key, count in counts.items() if count > 1)
    return ambiguous


def identity_function(schema: Schema, path: str, *lists: list[Any]) -> Identity:
    """Return a function that computes the identity of an item of these lists."""
    ambiguous = ambiguous_keys(schema, path, *lists)

    def identity(item: Any) -> Hashable:
        key = merge_key_of(schema, item, path)
        return full_key_of(schema, item) if key in ambiguous else key

    return identity


def first_indexes(items: Iterable[Any], identity: Identity) -> dict[Hashable, int]:
    """Return the index of the first item with each identity."""
    indexes: dict[Hashable, int] = {}
    for index, item in enumerate(items):
        indexes.setdefault(identity(item), index)
    return indexes


def in_order(items: list[Any], order: list[Any], known_count: int, identity: Identity) -> list[Any]:
    """Sort the items that `order` lists into that order, and interleave the other items by their position.

    The first `known_count` items have a position. A listed item without one is placed as early as `order` allows.
    """
    order_index = first_indexes(order, identity)
    position = first_indexes(items[:known_count], identity)
    listed = [item for item in items if identity(item) in order_index]
    listed.sort(key=lambda item: order_index[identity(item)])
    others = [item for item in items if identity(item) not in order_index]
    others.sort(key=lambda item: position.get(identity(item), known_count))
    return interleaved(
        [(position.get(identity(item)), item) for item in listed],
        [(position.get(identity(item)), item) for item in others],
    )


def interleaved(listed: list[IndexedItem], others: list[IndexedItem]) -> list[Any]:
    """Merge two lists by the items' original indexes, keeping the order within each list."""
    result: list[IndexedItem] = []
    listed_left, others_left = deque(listed), deque(others)
    while listed_left and others_left:
        other_index, listed_index = others_left[0][0], listed_left[0][0]
        other_is_first = other_index is not None and listed_index is not None and other_index < listed_index
        result.append(others_left.popleft() if other_is_first else listed_left.popleft())
    return [item for _, item in (*result, *listed_left, *others_left)]
