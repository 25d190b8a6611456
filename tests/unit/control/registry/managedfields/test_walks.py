"""How documents divide into fields, are compared, merged and reduced."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry import REGISTRY
from steersman_control.registry.managedfields import fieldset, review
from steersman_control.registry.managedfields.comparison import added_fields, compare
from steersman_control.registry.managedfields.configuration import fields_of, merge
from steersman_control.registry.managedfields.pruning import without_fields
from steersman_control.registry.managedfields.schemas import KeyMissingError, Shape, shape_of
from steersman_control.registry.schemas import Field, Schema

DEPLOYMENT = REGISTRY.find(api_version="apps/v1", kind="Deployment").shape
POD = REGISTRY.find(kind="Pod").shape
CONFIG_MAP = REGISTRY.find(kind="ConfigMap").shape

CUSTOM = shape_of(
    Schema(
        "object",
        "com.example.Widget",
        fields={
            "metadata": Field(Schema("object", fields={"name": Field(Schema("string"))})),
            "spec": Field(
                Schema(
                    "object",
                    fields={
                        "open": Field(Schema("object", open=True)),
                        "any": Field(Schema("any", open=True)),
                        "whole": Field(Schema("map", item=Schema("string"), atomic=True)),
                        "set": Field(Schema("array", item=Schema("string"), list_type="set")),
                        "plain": Field(Schema("array", item=Schema("string"))),
                        "by": Field(
                            Schema(
                                "array",
                                item=Schema(
                                    "object", fields={"n": Field(Schema("string")), "v": Field(Schema("integer"))}
                                ),
                                list_type="map",
                                list_keys=("n",),
                            )
                        ),
                    },
                )
            ),
        },
    ),
    custom=True,
)


def containers(*members: Any) -> Any:
    return {"spec": {"containers": list(members)}}


def test_a_configuration_owns_leaves_map_keys_and_members_but_no_structs() -> None:
    config = {
        "metadata": {"name": "x", "labels": {"a": "1"}},
        **containers({"name": "c", "image": "i", "ports": [{"containerPort": 80}], "command": ["a", "b"]}),
    }
    assert fields_of(POD, config) == {
        "f:metadata": {"f:labels": {"f:a": {}}},
        "f:spec": {
            "f:containers": {
                'k:{"name":"c"}': {
                    ".": {},
                    "f:name": {},
                    "f:image": {},
                    "f:command": {},
                    "f:ports": {'k:{"containerPort":80,"protocol":"TCP"}': {".": {}, "f:containerPort": {}}},
                }
            }
        },
    }


def test_what_a_creation_adds_has_pointers_and_maps_but_not_what_go_always_has() -> None:
    new = {
        "metadata": {"name": "x", "uid": "u", "labels": {"a": "1"}},
        "spec": {
            "replicas": 1,
            "strategy": {"type": "R", "rollingUpdate": {"maxSurge": 1}},
            "selector": {"matchLabels": {}},
        },
    }
    changed, removed = compare(DEPLOYMENT, {}, new)
    assert removed == {}
    assert changed == {
        "f:metadata": {"f:labels": {".": {}, "f:a": {}}},
        "f:spec": {
            "f:replicas": {},
            "f:strategy": {"f:type": {}, "f:rollingUpdate": {".": {}, "f:maxSurge": {}}},
            "f:selector": {},
        },
    }


@pytest.mark.parametrize(
    ("old", "new", "changed", "removed"),
    [
        ({"data": {"a": "1"}}, {"data": {"a": "2"}}, ["f:data", "f:a"], None),
        ({"data": {"a": "1"}}, {"data": {"a": "1"}}, None, None),
        ({"data": {"a": "1", "b": "2"}}, {"data": {"a": "1"}}, None, ["f:data", "f:b"]),
        ({"apiVersion": "v1", "metadata": {"uid": "a"}}, {"apiVersion": "v2", "metadata": {"uid": "b"}}, None, None),
    ],
)
def test_only_what_differs_is_found(old: Any, new: Any, changed: Any, removed: Any) -> None:
    found = compare(CONFIG_MAP, old, new)
    assert found == tuple(fieldset.only(*path) if path else {} for path in (changed, removed))


def test_custom_kinds_are_compared_by_their_schema() -> None:
    old = {"spec": {"open": {"a": 1}, "any": {"x": {"y": 1}}, "whole": {"a": "1"}, "set": ["a"], "plain": ["a"]}}
    new = {"spec": {"open": {"b": 1}, "any": {"x": {"y": 2}}, "whole": {"a": "2"}, "set": ["b"], "plain": ["b"]}}
    changed, removed = compare(CUSTOM, old, new)
    assert changed == {
        "f:spec": {
            "f:open": {"f:b": {}},
            "f:any": {"f:x": {"f:y": {}}},
            "f:whole": {},
            "f:set": {'v:"b"': {}},
            "f:plain": {},
        }
    }
    assert removed == {"f:spec": {"f:open": {"f:a": {}}, "f:set": {'v:"a"': {}}}}


def test_of_a_custom_kind_nothing_is_there_before_somebody_says_so() -> None:
    changed, _ = compare(CUSTOM, {}, {"spec": {"plain": ["a"]}})
    assert changed == {"f:spec": {".": {}, "f:plain": {}}}


@pytest.mark.parametrize(
    ("live", "config", "expected"),
    [
        ("abc", "b", "abc"),
        ("abc", "cb", "acb"),
        ("abc", "xb", "axbc"),
        ("abc", "cxa", "bcxa"),
        ("", "ba", "ba"),
        ("ab", "ccc"[:1], "abc"),
    ],
)
def test_members_keep_both_orders(live: str, config: str, expected: str) -> None:
    merged = merge(
        POD,
        containers(*({"name": name, "image": "old"} for name in live)),
        containers(*({"name": name, "tty": True} for name in config)),
    )
    assert "".join(member["name"] for member in merged["spec"]["containers"]) == expected
    assert all(("tty" in member) == (member["name"] in config) for member in merged["spec"]["containers"])
    assert all(("image" in member) == (member["name"] in live) for member in merged["spec"]["containers"])


def test_members_that_cannot_be_told_apart_are_replaced_by_the_configurations() -> None:
    live = {"spec": {"by": [{"n": "a", "v": 1}, {"n": "b"}, {"n": "a", "v": 2}]}}
    merged = merge(CUSTOM, live, {"spec": {"by": [{"n": "a", "v": 3}]}})
    assert merged["spec"]["by"] == [{"n": "a", "v": 3}, {"n": "b"}]
    changed, _ = compare(CUSTOM, live, merged)
    assert changed == {"f:spec": {"f:by": {'k:{"n":"a"}': {".": {}, "f:n": {}, "f:v": {}}}}}


def test_a_map_that_loses_its_last_key_becomes_null() -> None:
    document = {"data": {"a": "1"}, "metadata": {"labels": {"x": "1", "y": "2"}, "name": "n"}}
    fields = {"f:data": {"f:a": {}}, "f:metadata": {"f:labels": {"f:x": {}}}}
    assert without_fields(CONFIG_MAP, document, fields) == {
        "data": None,
        "metadata": {"labels": {"y": "2"}, "name": "n"},
    }
    assert document["data"] == {"a": "1"}


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"spec": {"foo": 1}}, ".spec.foo: field not declared in schema"),
        ({"spec": {"replicas": "2"}}, '.spec.replicas: expected numeric (int or float), got "2"'),
        ({"spec": {"replicas": True}}, ".spec.replicas: expected numeric (int or float), got true"),
        (
            {"spec": {"template": containers({"name": "a", "ports": [{"containerPort": 80, "foo": 1}]})}},
            '.spec.template.spec.containers[name="a"].ports[containerPort=80,protocol="TCP"].foo: field not declared',
        ),
        ({"spec": []}, ".spec: expected map, got []"),
        ({"metadata": {"labels": {"a": 1}}}, ".metadata.labels.a: expected string, got 1"),
        ({"metadata": {"finalizers": ["a", "a"]}}, '.metadata.finalizers: duplicate entries for key [="a"]'),
        (
            {"spec": {"template": containers({"name": "a"}, {"name": "a"})}},
            '.spec.template.spec.containers: duplicate entries for key [name="a"]',
        ),
        (
            {"spec": {"template": containers({"image": "a"}, {"image": "b"})}},
            '.spec.template.spec.containers: duplicate entries for key [name=""]',
        ),
        (
            {"spec": {"template": containers(3)}},
            ".spec.template.spec.containers: element 0: associative list with keys may not",
        ),
    ],
)
def test_what_cannot_be_applied_is_reported_with_its_path(config: Any, message: str) -> None:
    (found,) = review(DEPLOYMENT, config).errors
    assert found.startswith(message)


def test_unknown_fields_of_an_open_object_can_be_applied() -> None:
    assert review(CUSTOM, {"spec": {"open": {"anything": [1, {"a": None}]}}}).errors == []


def test_a_member_without_its_key_cannot_be_merged() -> None:
    with pytest.raises(KeyMissingError, match="omits all key fields"):
        merge(CUSTOM, {"spec": {"by": [{"n": "a"}]}}, {"spec": {"by": [{"v": 1}]}})


@pytest.mark.parametrize("kind", [POD, DEPLOYMENT, CONFIG_MAP, CUSTOM])
def test_a_new_object_has_the_fields_that_comparing_it_with_an_empty_one_gives(kind: Shape) -> None:
    document = {
        "apiVersion": "v1",
        "metadata": {"name": "x", "labels": {"a": "1"}, "annotations": {}, "finalizers": ["example.com/a"]},
        "data": {"a": "b"},
        "unknown": 1,
        "spec": {
            "replicas": 1,
            "strategy": {},
            "securityContext": {},
            "template": {"metadata": {"labels": {"a": "1"}}, **containers({"name": "c", "resources": {}})},
            "nodeSelector": {"a": "b"},
            "containers": [{"name": "c", "resources": {"limits": {"cpu": "1"}}, "ports": [{"containerPort": 80}]}],
            "open": {"a": {"b": 1}},
            "any": {"a": [1]},
            "set": ["a"],
            "by": [{"n": "a", "v": 1}],
        },
        "status": {},
    }
    empty = {"spec": {"strategy": {}}, "status": {}} if kind in (POD, DEPLOYMENT) else {}  # as Go writes the struct
    assert added_fields(kind, document) == compare(kind, empty, document)[0]
