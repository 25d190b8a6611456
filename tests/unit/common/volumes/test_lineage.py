"""Lineages against a model that knows every write in every copy."""

import random
from itertools import count, permutations

import pytest

from steersman_common.volumes.lineage import MAX_VERSIONS, Lineage, Relation


@pytest.mark.parametrize(
    ("copy", "other", "relation"),
    [
        (Lineage(("a",)), Lineage(("a",)), Relation.SAME),
        (Lineage(("a",)), Lineage(("a",), changed=True), Relation.OLDER),
        (Lineage(("a", "b")), Lineage(("a",)), Relation.NEWER),
        (Lineage(("a",), changed=True), Lineage(("a",), changed=True), Relation.DIVERGED),
        (Lineage(("a",), changed=True), Lineage(("a", "b")), Relation.DIVERGED),
        (Lineage(("a",)), Lineage(("b",)), Relation.UNKNOWN),
        (Lineage(), Lineage(("a",)), Relation.UNKNOWN),
        (Lineage(), Lineage(), Relation.UNKNOWN),
    ],
)
def test_relation(copy, other, relation):
    assert copy.relation_to(other) == relation


def test_a_copy_that_is_too_many_versions_behind_is_unknown():
    lineage = first = Lineage().when_copied("first", in_use=True)
    for number in range(MAX_VERSIONS):
        lineage = lineage.when_copied(str(number), in_use=True)
    assert Lineage(first.versions).relation_to(lineage) == Relation.UNKNOWN


@pytest.mark.parametrize("seed", range(20))
def test_a_copy_contains_another_only_if_it_has_all_its_writes(seed):
    chance, names = random.Random(seed), map(str, count())
    copies = [(Lineage(), {"initial"})]
    for step in range(40):
        lineage, writes = copies[index := chance.randrange(len(copies))]
        if step and chance.random() < 0.5:
            copies[index] = Lineage(lineage.versions, changed=True), writes | {next(names)}
        else:
            lineage = lineage.when_copied(next(names), in_use=False)
            copies[index] = lineage, writes
            copies.append((Lineage.parse(lineage.text), writes))
    pairs = [(copy, other) for copy, other in permutations(copies, 2) if copy[0].contains(other[0])]
    assert pairs
    assert all(writes >= other_writes for (_, writes), (_, other_writes) in pairs)
