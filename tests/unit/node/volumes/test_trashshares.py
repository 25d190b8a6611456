"""A disk that runs low gives up no more trash than it needs."""

import pytest

from node.volumes.trashshares import Entry, for_shortage


@pytest.mark.parametrize(
    ("sizes", "free", "erased"),
    [
        ([30, 30, 30], 60, "01"),
        ([1, 1, 90], 60, "2"),  # the last volume must go anyway, and is enough
        ([5, 5, 5], 60, ""),  # the whole trash would not restore the margin
        ([5, 5, 5], 6, "0"),
    ],
)
def test_guaranteed_volumes_are_erased_only_as_needed(sizes, free, erased):
    entries = [Entry(str(age), "shop", size) for age, size in enumerate(sizes)]
    assert "".join(entry.uid for entry in for_shortage(entries, set(entries), free, 200, 100, 10)) == erased
