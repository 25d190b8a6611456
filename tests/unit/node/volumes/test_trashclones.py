"""Trashed clones are erased only if that frees space."""

import pytest

from steersman_node.volumes.files.extents import OTHERS
from steersman_node.volumes.space.trashclones import Joint, Usage, freeable
from steersman_node.volumes.trash.trashshares import Entry, choose, for_full_disk, guaranteed

MIB = 1 << 20
JOINT = frozenset({Joint(frozenset("ab"), 30)})
FIRST = Entry("a", "shop", 0, JOINT)
SECOND = Entry("b", "bank", 0, JOINT)


@pytest.mark.parametrize(
    ("own_mib", "inodes", "shared_mib", "is_spared"),
    [
        (4, 1, 100, True),
        (5, 1, 100, False),
        (63, 1, 100_000, True),
        (64, 1, 100_000, False),
        (0, 1_000_000, 100_000, False),
        (0, 1, 0, False),
    ],
)
def test_a_clone_that_frees_next_to_nothing_counts_as_empty(own_mib, inodes, shared_mib, is_spared):
    own = Usage(own_mib * MIB, inodes)
    usages = freeable({"a": own}, {frozenset(("a", OTHERS)): shared_mib * MIB})
    assert usages == {"a": Usage(0, 0) if is_spared else own}


def test_blocks_that_a_spared_clone_holds_count_for_no_other_volume():
    by_holders = {frozenset(("a", OTHERS)): 1000 * MIB, frozenset("ab"): 10 * MIB}
    assert freeable({"a": Usage(0, 1), "b": Usage(0, 1)}, by_holders)["b"] == Usage(0, 0)


def test_clones_of_each_other_are_erased_together():
    assert choose([FIRST, SECOND], 10, set()) == [FIRST, SECOND]


def test_a_clone_stays_if_another_volume_is_erased_in_place_of_its_twin():
    other = Entry("c", "shop", 20)
    assert choose([FIRST, SECOND, other], 10, {SECOND}) == [other]


def test_a_clone_stays_if_its_twin_has_been_restored():
    assert for_full_disk([FIRST], 1000, 0, 50, 5) == []


@pytest.mark.parametrize(("capacity", "count"), [(300, 2), (299, 0)])
def test_joint_blocks_count_once_towards_a_share(capacity, count):
    assert len(guaranteed([FIRST, SECOND._replace(namespace="shop")], capacity)) == count
