"""Lists the fields of an apply configuration, and merges it into an object, as structured-merge-diff does.

A configuration is used as it was sent, without normalization. `false`, `0`, `""` and an empty atomic list are values
like any other: they are owned, and replace the object's value. `{}` and null own a struct or map but none of its
contents, and leave those contents alone. An empty list with keys owns nothing.

No function modifies its arguments, and the results share unchanged parts with them.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from steersman_control.registry.managedfields.fieldset import LEAF as MEMBER
from steersman_control.registry.managedfields.fieldset import SELF, Fields
from steersman_control.registry.managedfields.schemas import LEAF, LIST, OBJECT, SET, Shape


def fields_of(shape: Shape, value: Any) -> Fields:
    """Return the fields that a container sets: leaves, map keys and list items, but not the structs around them."""
    result: Fields = {}
    if shape.kind == OBJECT:
        fields = shape.fields
        for name, child in value.items():
            field = fields[name]
            if field is None:
                continue
            if field.shape.kind == LEAF:
                result[field.element] = MEMBER
            elif not field.is_declared:
                result[field.element] = _item_node(field.shape, child)
            elif type(child) is not field.shape.container or child == {}:
                result[field.element] = MEMBER
            elif node := fields_of(field.shape, child):
                result[field.element] = node
    elif shape.kind in (LIST, SET):
        for item in value:
            element = shape.stored_element(item)
            is_leaf = shape.kind == SET or element in result  # items with duplicate keys count as one field
            result[element] = MEMBER if is_leaf else _item_node(shape.item, item)
    else:
        for name, child in value.items():
            result[f"f:{name}"] = _item_node(shape.item, child)
    return result


def _item_node(shape: Shape, value: Any) -> Fields:
    """Return the field set node for an item of a map or list. Unlike a struct, an item is itself a member."""
    if type(value) is not shape.container:
        return MEMBER
    node = fields_of(shape, value)
    return {SELF: MEMBER, **node} if node else MEMBER


def merge(shape: Shape, live: Any, config: Any) -> Any:
    """Return the result of merging `config` into `live`. Raises KeyMissingError."""
    if type(live) is not shape.container or not live:
        return config
    if config is None:
        return live
    if type(config) is not shape.container:
        return config
    if shape.kind in (LIST, SET):
        return _merge_lists(shape, live, config)
    result = dict(live)
    for name, value in config.items():
        if type(value) is str or name not in live:
            result[name] = value
        else:
            result[name] = merge(shape.child(name), live[name], value)
    return result


def _merge_lists(shape: Shape, live: list[Any], config: list[Any]) -> list[Any]:
    """Merge two lists. The configuration's items take its order, and other items keep their positions between them."""
    config_items = {shape.element(item): item for item in config}
    live_items = [(shape.stored_element(item), item) for item in live]
    live_by_element: dict[str, Any] = {}
    for element, item in live_items:
        # Items with duplicate keys are not merged. The configuration's item replaces all of them.
        live_by_element[element] = None if element in live_by_element else item
    config_order = list(config_items)
    shared = deque(element for element in config_order if element in live_by_element)
    result: list[Any] = []
    placed: set[str] = set()
    live_index = config_index = 0
    while live_index < len(live_items) or config_index < len(config_order):
        if live_index < len(live_items):
            element, item = live_items[live_index]
            if element not in config_items:
                result.append(item)
                live_index += 1
                continue
            if element in placed or (shared and shared[0] != element):
                live_index += 1  # this item is placed by the configuration's order
                continue
        element = config_order[config_index]
        config_index += 1
        placed.add(element)
        result.append(_merge_items(shape, live_by_element.get(element), config_items[element]))
        if shared and shared[0] == element:
            shared.popleft()
    return result


def _merge_items(shape: Shape, live: Any, config: Any) -> Any:
    """Merge two items with the same keys. A key that the configuration leaves empty stands for its default."""
    merged = merge(shape.item, live, config)
    if live is not None:
        for name in shape.key_defaults:
            if name in live and shape.is_unset_key(merged.get(name)):
                merged = {**merged, name: live[name]}
    return merged
