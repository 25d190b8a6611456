"""Counting the blocks that files share with each other."""

import pytest

from steersman_node.volumes.files.extents import OTHERS, SHARED, Extent, bytes_by_holders


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        pytest.param([(0, 10)], [(10, 20)], {"a+": 10, "b+": 10}, id="adjacent"),
        pytest.param([], [(0, 10), (0, 10), (0, 10)], {"b": 10}, id="three copies in one group"),
        pytest.param([(5, 20)], [(0, 10)], {"b+": 5, "ab": 5, "a+": 10}, id="partly overwritten"),
        pytest.param([(0, 20)], [(2, 6), (4, 8), (15, 30)], {"ab": 11, "a+": 9, "b+": 10}, id="split differently"),
    ],
)
def test_a_block_counts_once_for_all_its_holders(first, second, expected) -> None:
    """In `expected`, each letter is a group, and + stands for unknown holders."""
    groups = {
        "a": [Extent(0, start, end - start, SHARED) for start, end in first],
        "b": [Extent(0, start, end - start, SHARED) for start, end in second],
    }
    totals = {frozenset(OTHERS if name == "+" else name for name in names): size for names, size in expected.items()}
    assert bytes_by_holders(groups) == totals
