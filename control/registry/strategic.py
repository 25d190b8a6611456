"""Strategic merge patch, which merges list items by their merge keys.

The schema says of each field how it merges (x-kubernetes-patch-strategy, -merge-key): a list with strategy "merge" is a
map in disguise, its members told apart by the merge key; every other list is one value. Where the schema knows a fuller
key (x-kubernetes-list-map-keys: a port's number and its protocol), that one counts, so that 53/UDP and 53/TCP stay two; a
patch that gives only the merge key means the one member that has it. kubectl knows merge keys alone, and names one in
`$setElementOrder` as often as the list shall have it: its patches are interpreted by that count (`_merge_counted`). A
patch may hold directives:

    $patch: delete | replace | merge          in an object or a list's member: remove it, or take the patch as it is
    $retainKeys: [a, b]                       of the object's fields only these survive (unions: one of many sources)
    $setElementOrder/FIELD: [...]             the order that the merged list shall have
    $deleteFromPrimitiveList/FIELD: [...]     values to take out of a list of plain values

Where a list has members that the patch does not name, both orders are kept: the patch's among the members it names, the
object's among the others, interleaved as the object had them.

`apply_three_way` is what `kubectl apply` does with three documents, without the detour of writing the patch down: what
the last applied manifest had and the new one has not is removed; what the new one has is merged in; the rest, which
others wrote, stays.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable
from typing import Any, Final

import msgspec

from control.registry.schemas import Field, Schema
from steersman.errors import bad_request

PATCH, RETAIN, ORDER, DELETE = "$patch", "$retainKeys", "$setElementOrder/", "$deleteFromPrimitiveList/"
MERGE, RETAIN_KEYS = "merge", "retainKeys"
_ANY: Final = Field(Schema("any"))

Dict = dict[str, Any]


def merge(schema: Schema, original: Dict, patch: Dict) -> Dict:
    """Apply a strategic merge patch to an object that `schema` describes. Neither argument changes.

    Raises:
        ApiError: 400, the patch names no merge key where it must, or has an unknown directive.
    """
    directive = patch.get(PATCH)
    if directive == "replace":
        return _plain_object(patch)
    if directive == "delete":
        return {}
    if directive not in (None, "merge"):
        raise bad_request(f"$patch: {directive!r} is unknown: use merge, replace or delete")
    result = dict(original)
    retained = patch.get(RETAIN)
    if retained is not None:
        if not isinstance(retained, list):
            raise bad_request("$retainKeys must be a list of field names")
        if any(value is not None and not key.startswith("$") and key not in retained for key, value in patch.items()):
            raise bad_request("$retainKeys must list every field that the patch sets")
        result = {key: value for key, value in result.items() if key in retained}
    for key, value in patch.items():
        if key.startswith("$"):
            continue
        field = _field(schema, key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            below = result.get(key)
            if value.get(PATCH) == "delete":
                result.pop(key, None)
            else:
                result[key] = merge(field.schema, below if isinstance(below, dict) else {}, value)
        elif isinstance(value, list) and MERGE in field.strategy:
            below = result.get(key)
            result[key] = _merge_list(
                field.schema, below if isinstance(below, list) else [], value, key, patch.get(ORDER + key)
            )
        else:
            result[key] = value
    for key, values in patch.items():
        if key.startswith((DELETE, ORDER)) and not isinstance(values, list):
            raise bad_request(f"{key} must be a list")
        if key.startswith(DELETE):
            name = key[len(DELETE) :]
            if isinstance(result.get(name), list):
                result[name] = [value for value in result[name] if value not in values]
        elif key.startswith(ORDER) and key[len(ORDER) :] not in patch:
            name = key[len(ORDER) :]
            if isinstance(result.get(name), list):
                identity = _identity(_field(schema, name).schema, name, result[name], values)
                result[name] = _in_order(result[name], values, result[name], identity)
    return result


def _field(schema: Schema, key: str) -> Field:
    if schema.type == "map" and schema.item is not None:
        return Field(schema.item)
    return schema.fields.get(key, _ANY)


def _plain(value: Any) -> Any:
    """A patch's value where there is nothing to merge with: without nulls and directives."""
    return _plain_object(value) if isinstance(value, dict) else value


def _plain_object(value: Dict) -> Dict:
    return {key: _plain(inner) for key, inner in value.items() if inner is not None and not key.startswith("$")}


_KEY_DEFAULTS: Final = {"protocol": "TCP"}  # of the further keys, where a member leaves one out

Identity = Callable[[Any], Hashable]


def _identity(schema: Schema, path: str, present: list[Any], given: list[Any]) -> Identity:
    """What tells a list's members apart: the keys' values, or a plain value itself.

    `present` is the list as it is. A member with the merge key alone means the one there that has it, unless that is named
    in full by another member of what is `given`.
    """
    key = schema.merge_key
    if not key:
        return _hashable
    keys = schema.list_keys if key in schema.list_keys else (key,)
    by_merge_key: dict[Hashable, list[Hashable]] = {}
    named: set[Hashable] = set()

    def of(member: Any) -> Hashable:
        if not isinstance(member, dict) or key not in member:
            raise bad_request(f"each item of {path} must contain the merge key {key!r}")
        same = by_merge_key.get(_hashable(member[key]), ())
        if len(same) == 1 and same[0] not in named and any(name not in member for name in keys):
            return same[0]
        return tuple(_hashable(member.get(name, _KEY_DEFAULTS.get(name))) for name in keys)

    if len(keys) > 1:
        for member in present:
            found = of(member)
            if found not in by_merge_key.setdefault(_hashable(member[key]), []):
                by_merge_key[_hashable(member[key])].append(found)
        named.update(
            of(member) for member in given if isinstance(member, dict) and all(name in member for name in keys)
        )
    return of


def _hashable(value: Any) -> Hashable:
    return msgspec.json.encode(value) if isinstance(value, dict | list) else value


def _merge_list(schema: Schema, original: list[Any], patch: list[Any], path: str, order: Any) -> list[Any]:
    assert schema.item is not None
    identity = _identity(schema, path, original, patch)
    if any(isinstance(member, dict) and member.get(PATCH) == "replace" for member in patch):
        return [_plain(member) for member in patch if not (isinstance(member, dict) and member.get(PATCH) == "replace")]
    if isinstance(order, list) and _is_counted(schema, order):
        return _merge_counted(schema, original, patch, path, order)
    removed = {identity(m) for m in patch if isinstance(m, dict) and m.get(PATCH) == "delete"}
    given = [m for m in patch if not (isinstance(m, dict) and m.get(PATCH) == "delete")]
    merged = {identity(member): member for member in original if identity(member) not in removed}
    for member in given:
        name = identity(member)
        if isinstance(member, dict):
            merged[name] = merge(schema.item, merged.get(name, {}), member)
        else:
            merged[name] = member
    named = given
    if isinstance(order, list):
        named = order
        places = {identity(member): index for index, member in enumerate(order)}
        wanted = [places.get(identity(member)) for member in given]
        if None in wanted:
            raise bad_request(f"$setElementOrder/{path} does not list every item in the patch")
        if wanted != sorted(wanted, key=lambda place: place or 0):
            raise bad_request(f"the order of the items in {path} does not match $setElementOrder/{path}")
    return _in_order(list(merged.values()), named, original, identity)


def _is_counted(schema: Schema, order: list[Any]) -> bool:
    """Whether a list's members have further keys, which `$setElementOrder` does not list."""
    key, keys = schema.merge_key, schema.list_keys
    if key not in keys or not all(isinstance(member, dict) and key in member for member in order):
        return False
    return any(name not in member for member in order for name in keys)


Placed = tuple[int | None, Any]  # a member, and where it was before; None: it is new


def _merge_counted(schema: Schema, original: list[Any], patch: list[Any], path: str, order: list[Any]) -> list[Any]:
    """Merge a list by a patch that knows merge keys alone, of which several members may have the same.

    Among the existing members with a merge key, the last are deleted, as many as the patch says; the others are changed
    in order. Any further entries in `order` are new members, and are the ones that the patch names last.
    """
    assert schema.item is not None
    key = schema.merge_key
    by_key: dict[Hashable, list[Placed]] = {}
    for place, member in enumerate(original):
        by_key.setdefault(_hashable(member.get(key)), []).append((place, member))
    given: dict[Hashable, list[Dict]] = {}
    for member in patch:
        if not isinstance(member, dict) or key not in member:
            raise bad_request(f"each item of {path} must contain the merge key {key!r}")
        same = by_key.setdefault(_hashable(member[key]), [])
        if member.get(PATCH) != "delete":
            given.setdefault(_hashable(member[key]), []).append(member)
        elif same:
            same.pop()
    wanted = Counter(_hashable(member[key]) for member in order)
    for name, members in given.items():
        if len(members) > wanted[name]:
            raise bad_request(f"$setElementOrder/{path} does not list every item in the patch")
        same = by_key[name]
        changes = len(members) - min(len(members), max(0, wanted[name] - len(same)))
        for index, member in enumerate(members[:changes]):
            meant = index if changes == len(same) else _meant(schema, same, member)
            same[meant] = same[meant][0], merge(schema.item, same[meant][1], member)
        same += ((None, merge(schema.item, {}, member)) for member in members[changes:])
    named = [by_key[name].pop(0) for name in (_hashable(member[key]) for member in order) if by_key.get(name)]
    others = [placed for same in by_key.values() for placed in same]
    return _interleaved(named, sorted(others, key=lambda placed: placed[0] or 0))


def _meant(schema: Schema, same: list[Placed], member: Dict) -> int:
    """Which of several members with one merge key a change is for: the one that has the further keys, else the first."""

    def keys(one: Dict) -> list[Any]:
        return [one.get(name, _KEY_DEFAULTS.get(name)) for name in schema.list_keys]

    return next((index for index, (_, one) in enumerate(same) if keys(one) == keys(member)), 0)


def _in_order(members: list[Any], named: list[Any], before: list[Any], identity: Identity) -> list[Any]:
    """Put members into order: the named ones as named, the others as before, interleaved as before."""
    wanted = {identity(member): index for index, member in enumerate(named)}
    place = {identity(member): index for index, member in enumerate(before)}
    ours = sorted((m for m in members if identity(m) in wanted), key=lambda m: wanted[identity(m)])
    others = [m for m in members if identity(m) not in wanted]
    others.sort(key=lambda m: place.get(identity(m), len(place)))
    return _interleaved([(place.get(identity(m)), m) for m in ours], [(place.get(identity(m)), m) for m in others])


def _interleaved(ours: list[Placed], others: list[Placed]) -> list[Any]:
    result: list[Placed] = []
    while ours and others:
        left, right = others[0][0], ours[0][0]
        first = others if left is not None and right is not None and left < right else ours
        result.append(first.pop(0))
    return [member for _, member in result + ours + others]


def apply_three_way(schema: Schema, last: Dict, wanted: Dict, current: Dict) -> Dict:
    """The result of applying `wanted` to `current`, when `last` was applied before. No argument is modified."""
    result = dict(current)
    for key in last:
        if key not in wanted:
            result.pop(key, None)
    for key, value in wanted.items():
        field = _field(schema, key)
        before, now = last.get(key), current.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict) and isinstance(now, dict):
            below = apply_three_way(field.schema, before if isinstance(before, dict) else {}, value, now)
            result[key] = _retained(field, value, below, now)
        elif isinstance(value, list) and isinstance(now, list) and MERGE in field.strategy:
            result[key] = _apply_list(field, before if isinstance(before, list) else [], value, now, key)
        else:
            result[key] = _plain(value)
    return result


def _retained(field: Field, wanted: Dict, merged: Dict, current: Dict) -> Dict:
    """Of a union that changes, only what the manifest names survives: the other branch's fields would contradict it."""
    if RETAIN_KEYS not in field.strategy or merged == current:
        return merged
    return {key: value for key, value in merged.items() if key in wanted}


def _apply_list(field: Field, last: list[Any], wanted: list[Any], current: list[Any], path: str) -> list[Any]:
    schema = field.schema
    assert schema.item is not None
    identity = _identity(schema, path, current, wanted)
    before, now = {identity(m): m for m in last}, {identity(m): m for m in current}
    ours = {identity(m) for m in wanted}
    if len(ours) < len(wanted):  # members that can't be told apart are taken as they are, and left to validation
        others = [member for name, member in now.items() if name not in ours and name not in before]
        return [_plain(member) for member in wanted] + others
    merged = {name: member for name, member in now.items() if name in ours or name not in before}
    for member in wanted:
        name = identity(member)
        existing = now.get(name)
        if isinstance(member, dict) and isinstance(existing, dict):
            below = apply_three_way(schema.item, before.get(name, {}), member, existing)
            merged[name] = _retained(field, member, below, existing)
        else:
            merged[name] = _plain(member)
    return _in_order(list(merged.values()), wanted, current, identity)
