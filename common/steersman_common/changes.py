"""Field-by-field differences between two states of an object.

Lists whose items have names (containers, ports, conditions, environment variables, …) are compared by name, so inserting
an item is one change. Other lists are compared by position. Fields that every write changes (`IGNORED`) are omitted.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

# This annotation repeats the whole manifest, including a Secret's values.
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
IGNORED: Final = frozenset(
    (
        "metadata.resourceVersion",
        "metadata.generation",
        "metadata.managedFields",
        f"metadata.annotations[{LAST_APPLIED}]",
    )
)
# Fields that name the items of a list; the first that fits is used.
NAMES: Final = ("name", "type", "uid", "key", "mountPath", "containerPort", "port", "ip")


class _Absent:
    """The sentinel for a missing field."""

    def __repr__(self) -> str:
        return "ABSENT"

    def __bool__(self) -> bool:
        return False


ABSENT: Final = _Absent()


@dataclass(frozen=True, slots=True)
class Change:
    """A changed field. `before` is ABSENT for an added field, and `after` for a removed one."""

    path: str
    before: Any
    after: Any


def changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[Change]:
    """The fields that differ, in the order of their paths' appearance in `before`, new ones last.

    >>> changes({"spec": {"replicas": 2}}, {"spec": {"replicas": 3}})
    [Change(path='spec.replicas', before=2, after=3)]
    """
    return list(_mappings("", before, after))


def walk(node: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield every field below a node, with the path that a change of it has.

    >>> [path for path, _ in walk({"env": [{"name": "A"}]})]
    ['env', 'env[A]', 'env[A].name']
    """
    children = []
    if isinstance(node, Mapping):
        children = [(_field_path(path, key), value) for key, value in node.items()]
    elif isinstance(node, list):
        name = _name_of(node)
        is_named = name is not None and len({item[name] for item in node}) == len(node)
        children = [(f"{path}[{item[name] if is_named else index}]", item) for index, item in enumerate(node)]
    for child_path, child in children:
        yield child_path, child
        yield from walk(child, child_path)


def _differences(path: str, before: Any, after: Any) -> Iterator[Change]:
    if path in IGNORED or before == after:
        return
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        yield from _mappings(path, before, after)
    elif isinstance(before, list) and isinstance(after, list):
        yield from _lists(path, before, after)
    else:
        yield Change(path, before, after)


def _mappings(path: str, before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterator[Change]:
    for key in (*before, *(key for key in after if key not in before)):
        yield from _differences(_field_path(path, key), before.get(key, ABSENT), after.get(key, ABSENT))


def _field_path(path: str, key: str) -> str:
    plain = "." not in key and "/" not in key
    if not path:
        return key
    return f"{path}.{key}" if plain else f"{path}[{key}]"


def _lists(path: str, before: Sequence[Any], after: Sequence[Any]) -> Iterator[Change]:
    """Compare two lists by their items' names if the names are unique, and otherwise by position."""
    name = _name_of((*before, *after))
    if name is not None:
        by_name = {str(item[name]): item for item in before}, {str(item[name]): item for item in after}
        if len(by_name[0]) == len(before) and len(by_name[1]) == len(after):
            for key in (*by_name[0], *(key for key in by_name[1] if key not in by_name[0])):
                yield from _differences(f"{path}[{key}]", by_name[0].get(key, ABSENT), by_name[1].get(key, ABSENT))
            return
    for index in range(max(len(before), len(after))):
        old = before[index] if index < len(before) else ABSENT
        yield from _differences(f"{path}[{index}]", old, after[index] if index < len(after) else ABSENT)


def _name_of(items: Sequence[Any]) -> str | None:
    """The field that names every item."""
    if not all(isinstance(item, Mapping) for item in items):
        return None
    return next((name for name in NAMES if all(isinstance(item.get(name), str | int) for item in items)), None)
