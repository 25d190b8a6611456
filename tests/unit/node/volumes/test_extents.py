"""Counting the blocks that files share with each other."""

import pytest

from node.volumes.extents import SHARED, Extent, repeated_bytes


@pytest.mark.parametrize(
    ("groups", "expected"),
    [
        pytest.param([[(0, 10)], [(10, 20)]], [0, 0], id="adjacent"),
        pytest.param([[], [(0, 10), (0, 10), (0, 10)]], [0, 10], id="three copies in one group"),
        pytest.param([[(5, 20)], [(0, 10)]], [5, 0], id="partly overwritten"),
        pytest.param([[(0, 20)], [(2, 6), (4, 8), (15, 30)]], [11, 0], id="split differently"),
    ],
)
def test_a_repeated_block_counts_once(groups, expected) -> None:
    extents = [[Extent(0, start, end - start, SHARED) for start, end in group] for group in groups]
    assert repeated_bytes(extents) == expected
