"""The algebra of sets of fields, against sets of paths."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman_control.registry.managedfields import fieldset
from steersman_control.registry.managedfields.fieldset import Fields

Path = tuple[str, ...]
paths = st.frozensets(
    st.lists(st.sampled_from(["f:a", "f:b", 'k:{"n":1}', "v:2"]), min_size=1, max_size=4).map(tuple), max_size=8
)


def made(members: frozenset[Path]) -> Fields:
    fields: Fields = {}
    for path in members:
        fields = fieldset.union(fields, fieldset.only(*path))
    return fields


def members(fields: Fields, prefix: Path = ()) -> frozenset[Path]:
    found: set[Path] = set()
    for element, below in fields.items():
        if element == fieldset.SELF:
            continue
        path = (*prefix, element)
        if not below or fieldset.SELF in below:
            found.add(path)
        found |= members(below, path)
    return frozenset(found)


def below(path: Path, others: frozenset[Path]) -> bool:
    return any(path[:end] in others for end in range(1, len(path) + 1))


@given(paths, paths)
def test_sets_of_fields_are_sets_of_paths(left: frozenset[Path], right: frozenset[Path]) -> None:
    one, two = made(left), made(right)
    assert members(one) == left
    assert members(fieldset.union(one, two)) == left | right
    assert members(fieldset.difference(one, two)) == left - right
    assert members(fieldset.intersection(one, two)) == left & right
    assert members(fieldset.without(one, two)) == {path for path in left if not below(path, right)}
    assert members(fieldset.within(one, two)) == {path for path in left if below(path, right)}
    assert fieldset.covers(one, two) == (right <= left)


@given(paths, paths)
def test_the_representation_of_a_set_is_unique(left: frozenset[Path], right: frozenset[Path]) -> None:
    """So that equal sets are equal JSON, and an entry that did not change is not written."""
    for found in (
        fieldset.union(made(left), made(right)),
        fieldset.difference(made(left), made(right)),
        fieldset.intersection(made(left), made(right)),
        fieldset.without(made(left), made(right)),
    ):
        assert found == made(members(found))
        assert fieldset.without_unknown_elements(found) == found
        assert fieldset.problem_of(found) is None


def test_paths_read_as_in_kubernetes_messages() -> None:
    fields = {
        "f:spec": {
            "f:ports": {'k:{"containerPort":80,"protocol":"TCP"}': {".": {}, "f:name": {}}},
            "f:finalizers": {'v:"x/y"': {}},
            "f:replicas": {},
        }
    }
    assert list(fieldset.paths(fields)) == [
        ".spec.replicas",
        '.spec.finalizers[="x/y"]',
        '.spec.ports[containerPort=80,protocol="TCP"]',
        '.spec.ports[containerPort=80,protocol="TCP"].name',
    ]


@pytest.mark.parametrize("bad", [[], "x", {"k:{": {}}, {"k:3": {}}, {"v:": {}}, {"f:a": []}, {"f:a": {"v:nope": {}}}])
def test_an_invalid_set_is_reported(bad: Any) -> None:
    assert fieldset.problem_of(bad)


def test_elements_of_later_versions_are_dropped_and_no_problem() -> None:
    fields: Fields = {"z:new": {}, "f:a": {".": {}, "z:other": {}}}
    assert fieldset.problem_of(fields) is None
    assert fieldset.without_unknown_elements(fields) == {"f:a": {}}


def test_elements_are_kept_in_order_whatever_came_first() -> None:
    first = fieldset.ordered({"f:spec": {"f:b": {}, ".": {}, "f:a": {}}, "f:metadata": {"f:labels": {}}})
    both = fieldset.union(first, {"f:data": {}, "f:spec": {"f:aa": {"f:x": {}}}})
    assert list(both) == ["f:data", "f:metadata", "f:spec"]
    assert list(both["f:spec"]) == [".", "f:a", "f:aa", "f:b"]
