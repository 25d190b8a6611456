"""Comparing, checking and pruning values of each shape. The expected values follow structured-merge-diff."""

from __future__ import annotations

import pytest

from steersman_control.registry import REGISTRY
from steersman_control.registry.managedfields import (
    APPLY,
    UPDATE,
    FieldManager,
    Kind,
    apply,
    check,
    entries_after_update,
    fieldset,
)
from steersman_control.registry.managedfields.comparison import compare
from steersman_control.registry.managedfields.configuration import fields_of, merge
from steersman_control.registry.managedfields.pruning import without_fields
from steersman_control.registry.managedfields.schemas import KeyMissingError, shape_of
from steersman_control.registry.schemas import Field, Schema

TEXT, NUMBER = Schema("string"), Schema("integer")


def struct(**fields):
    return Schema("object", fields={name: Field(schema) for name, schema in fields.items()})


PAIR = struct(x=NUMBER, y=NUMBER)
SHAPE = shape_of(
    struct(
        metadata=struct(name=TEXT, uid=TEXT, labels=Schema("map", item=TEXT)),
        pair=PAIR,
        map=Schema("map", item=PAIR),
        set=Schema("array", item=NUMBER, list_type="set"),
        list=Schema("array", item=struct(x=NUMBER, y=NUMBER, pair=PAIR), list_type="map", list_keys=("x",)),
        plain=Schema("array", item=PAIR),
        atom=Schema("object", fields=PAIR.fields, atomic=True),
        any=Schema("any", open=True),
        open=Schema("object", fields={"pair": Field(PAIR)}, open=True),
    ),
    custom=True,
)
X1 = ".list[x=1]"


def paths(fields):
    return " ".join(sorted(fieldset.paths(fields)))


@pytest.mark.parametrize(
    ("name", "old", "new", "changed", "removed"),
    [
        ("pair", None, {"x": 1}, ".pair.x", ""),
        ("pair", {"x": 1}, None, "", ".pair.x"),
        ("pair", {}, None, ".pair", ""),
        ("pair", {"unknown": 1, "x": 1}, {"unknown": 2, "y": 1}, ".pair.y", ".pair.x"),
        ("map", {"a": {"x": 1}, "b": {"x": 1}}, {"a": {"y": 1}, "c": {"y": 1}},
         ".map.a.y .map.c .map.c.y", ".map.a.x .map.b .map.b.x"),
        ("any", 1, {"a": {"b": 1}}, ".any .any.a .any.a.b", ""),
        ("any", {"a": 1}, 1, ".any", ".any.a"),
        ("any", [1], [2], ".any", ""),
        ("atom", {"x": 1}, {"y": 1}, ".atom", ""),
        ("set", [1, 2], [2.0, 3], ".set[=3]", ".set[=1]"),
        ("list", [{"x": 2}, {"x": 1, "y": 1}], [{"x": 2}, {"x": 1, "pair": {}}], f"{X1}.pair", f"{X1}.y"),
        ("list", [{"x": 1}], [{"x": 2}], ".list[x=2] .list[x=2].x", f"{X1} {X1}.x"),
        ("list", [{"x": 1}], [{"x": 1}] * 2, X1, f"{X1} {X1}.x"),
        ("list", [{"x": 1}] * 2, [{"x": 1}], f"{X1} {X1}.x", X1),
        ("list", [{"x": 1}] * 2, [{"x": 1}] * 3, X1, ""),
        ("list", [{"x": 1}], [{"y": 1}], ".list", ""),
    ],
)  # fmt: skip
def test_the_difference_of_two_values(name, old, new, changed, removed):
    assert tuple(map(paths, compare(SHAPE, {name: old}, {name: new}))) == (changed, removed)


@pytest.mark.parametrize(
    ("document", "added", "applied"),
    [
        ({"pair": {}}, ".pair", ".pair"),
        ({"pair": None}, ".pair", ".pair"),
        ({"list": []}, ".list", ""),
        ({"set": [1]}, ".set .set[=1]", ".set[=1]"),
        ({"list": [{"x": 1}] * 2}, f".list {X1}", X1),
        ({"list": [{"y": 1}]}, '.list .list[={"y":1}] .list[={"y":1}].y', '.list[={"y":1}] .list[={"y":1}].y'),
        ({"map": {"a": {"x": 1}}}, ".map .map.a .map.a.x", ".map.a .map.a.x"),
        ({"open": {"a": {"b": 1}}}, ".open .open.a .open.a.b", ".open.a .open.a.b"),
        ({"open": {"pair": {"z": 1}}}, ".open .open.pair .open.pair.z", ".open.pair.z"),
    ],
)
def test_an_update_owns_the_containers_that_it_adds_and_an_apply_only_their_items(document, added, applied):
    assert (paths(compare(SHAPE, {}, document).changed), paths(fields_of(SHAPE, document))) == (added, applied)
    assert paths(compare(SHAPE, document, {}).removed) == added


@pytest.mark.parametrize(
    ("name", "live", "config", "merged"),
    [
        ("pair", {"x": 1}, None, {"x": 1}),
        ("pair", {}, None, None),
        ("any", {"a": 1}, 2, 2),
        ("any", {"a": {"b": 1}}, {"a": {"c": 1}}, {"a": {"b": 1, "c": 1}}),
        ("atom", {"x": 1}, {"y": 1}, {"y": 1}),
        ("set", [1, 2, 3, 4], [4, 5, 2], [1, 3, 4, 5, 2]),
        ("set", [1, 2, 1, 3], [1, 3], [1, 2, 3]),
        ("list", [{"x": 1, "y": 1}, {"x": 1, "y": 2}], [{"x": 1}], [{"x": 1}]),
    ],
)
def test_the_merge_of_two_values(name, live, config, merged):
    assert merge(SHAPE, {name: live}, {name: config}) == {name: merged}


@pytest.mark.parametrize(
    ("config", "error"),
    [
        ({"plain": [{}, {"x": "a"}]}, '.plain[1].x: expected numeric (int or float), got "a"'),
        ({"map": {"a": {"z": 1}}}, ".map.a.z: field not declared in schema"),
        ({"metadata": {"name": 1}}, ".metadata.name: expected string, got 1"),
        ({"set": [{}]}, ".set: element 0: associative list without keys has an element that's a map"),
        ({"set": [[]]}, ".set: element 0: associative list without keys has an element that's a list"),
        ({"set": [None]}, ".set: element 0: associative list without keys has an element that's an explicit null"),
        ({"list": [1]}, ".list: element 0: associative list with keys may not have a scalar as an element"),
        ({"list": [{}]}, ('.list: element 0: associative list with keys has an element that omits all key fields ["x"] '
                          "(and doesn't have default values for any key fields)")),
    ],
)  # fmt: skip
def test_an_invalid_configuration_gets_kubernetes_message(config, error):
    assert check.review(SHAPE, config).errors == [error]


def test_several_errors_are_listed_up_to_a_limit():
    errors = check.review(SHAPE, {"a": 1, "list": [1, {"x": 1, "z": 1}]}).errors
    assert check.message_of(errors).split("\n")[::3] == ["errors:", f"  {X1}.z: field not declared in schema"]
    assert check.message_of(errors[:1]) == ".a: field not declared in schema"
    assert len(check.review(SHAPE, dict.fromkeys(map(str, range(99)))).errors) == check.PROBLEMS_MAX


def test_an_empty_key_with_a_default_gets_a_warning():
    ports = [{"port": 1, "protocol": ""}, {"port": 2}, {"port": 3, "protocol": "UDP"}]
    assert check.review(REGISTRY.find(kind="Service").shape, {"spec": {"ports": ports}}).warnings == [
        (
            '.spec.ports[port=1,protocol="TCP"].protocol is empty, and is read as "TCP". On Kubernetes, the next apply would '
            "add this item a second time. Set the field or omit it"
        )
    ]


@pytest.mark.parametrize(
    ("item", "element"),
    [({}, 'k:{"name":""}'), ({"name": 'a"b'}, r'k:{"name":"a\"b"}'), ({"name": "ab"}, 'k:{"name":"ab"}')],
)
def test_a_key_is_written_as_json(item, element):
    assert REGISTRY.find(kind="Pod").shape.child("spec").child("imagePullSecrets").element(item) == element


def test_an_empty_key_of_a_custom_kind_is_a_value():
    items = Schema("array", item=struct(k=TEXT), list_type="map", list_keys=("k",), key_defaults={"k": "d"})
    shape = shape_of(struct(items=items), custom=True).child("items")
    assert [shape.element(item) for item in ({"k": ""}, {})] == ['k:{"k":""}', 'k:{"k":"d"}']
    with pytest.raises(KeyMissingError):
        shape.element(None)


def test_an_index_is_shown_in_brackets():
    assert paths({"f:a": {"i:3": {}}}) == ".a[3]"


def test_removing_all_of_an_item_or_a_document_leaves_nothing():
    document = {"list": [{"x": 1}, {"x": 2}], "plain": [{}], "any": 1}
    fields = {"f:list": {'k:{"x":1}': {"f:x": {}}}, "f:plain": {"i:0": {}}, "f:any": {"f:a": {}}}
    assert without_fields(SHAPE, document, fields) == {"list": [{"x": 2}], "plain": None, "any": 1}
    assert without_fields(SHAPE, {"any": 1}, {"f:any": {}}) == {}


KIND = Kind("v1", SHAPE)


async def applied(*steps):
    """Return the fields and the managers after some applies, each a manager and its fields."""
    live = {"metadata": {}}
    for manager, fields in steps:
        config = {"metadata": {"name": "a"}} | fields
        result = await apply(KIND, live, config, FieldManager(manager, APPLY, "v1", "", "1"), force=False)
        live = result.document | {"metadata": result.document["metadata"] | {"managedFields": result.entries}}
    return {key: value for key, value in live.items() if key != "metadata"}, "".join(
        entry["manager"] for entry in result.entries
    )


@pytest.mark.parametrize(
    ("first", "other", "second", "left", "managers"),
    [
        ({"pair": {"x": 1}}, {}, {}, {}, ""),
        ({"pair": {"x": 1}}, {"pair": {"y": 1}}, {}, {"pair": {"y": 1}}, "b"),
        ({"pair": {"x": 1}}, {"pair": {}}, {}, {"pair": None}, "b"),
        ({"set": [1, 2]}, {"set": [2, 3]}, {"set": [4]}, {"set": [2, 3, 4]}, "ab"),
        ({"map": {"k": {"x": 1}}}, {"map": {"k": {"y": 1}}}, {}, {"map": {"k": {"y": 1}}}, "b"),
        ({"list": [{"x": 1, "pair": {"x": 1}}]}, {}, {"list": [{"x": 1}]}, {"list": [{"x": 1}]}, "a"),
        ({"list": [{"x": 1, "y": 1}, {"x": 2}]}, {"list": [{"x": 1}]}, {}, {"list": [{"x": 1}]}, "b"),
        ({"any": {"a": {"b": 1, "c": 1}}}, {}, {"any": {"a": {"b": 1}}}, {"any": {"a": {"b": 1}}}, "a"),
    ],
)
async def test_what_an_applier_omits_is_pruned_unless_another_owns_it(first, other, second, left, managers):
    assert await applied(("a", first), ("b", other), ("a", second)) == (left, managers)


async def test_an_updater_keeps_its_fields_and_the_owner_of_a_part_loses_an_atomic_value():
    def entry(manager, fields, version="v1"):
        return {"manager": manager, "operation": UPDATE, "apiVersion": version, "fieldsV1": fields}

    entries = [
        entry("gone", {"f:any": {}}, "v0"),
        entry("me", {"f:pair": {"f:x": {}, "f:y": {}}}),
        entry("other", {"f:any": {}, "f:atom": {"f:x": {}}}),
    ]
    old = {"metadata": {"managedFields": entries}, "pair": {"x": 1, "y": 1}, "atom": {"x": 1}, "any": 1}
    new = old | {"pair": {"x": 1}, "atom": {"x": 1, "y": 1}}
    result = await entries_after_update(KIND, old, new, FieldManager("me", UPDATE, "v1", "", "1"))
    assert [(entry["manager"], paths(entry["fieldsV1"])) for entry in result] == [
        ("other", ".any"),
        ("me", ".atom .pair.x"),
    ]


@pytest.mark.parametrize(
    ("live", "config", "merged"),
    [("ab", "ba", "ba"), ("abcgf", "cdef", "abcgdef"), ("cdef", "ace", "acdef"), ("abcd", "1b2d", "a1bc2d")],
)
def test_applied_items_keep_their_order_between_the_others(live, config, merged):
    live, config, merged = ({"set": list(map(ord, items))} for items in (live, config, merged))
    assert merge(SHAPE, live, config) == merged
