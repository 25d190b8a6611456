"""A disk that runs low gives up no more trash than it needs."""

import pytest

from steersman_node.volumes.trash.trashshares import Entry, choose, for_full_disk, guaranteed


def entries_of(text):
    """Build entries, oldest first, from words such as a30: the namespace and the size."""
    return [Entry(word, word[0], int(word[1:])) for word in text.split()]


@pytest.mark.parametrize(
    ("trash", "free", "erased"),
    [
        ("a9000", 1000, ""),
        ("a9000", 999, "a9000"),
        ("a300 a301 a302", 600, "a300 a301"),
        ("a1 a2 a900", 600, "a900"),  # the last volume must go anyway, and is enough
        ("a1 a900", 999, "a900"),  # the small volume would be enough for a moment only
        ("a50 a51 a52", 600, ""),  # the whole trash would not restore the margin
        ("a50 a51 a52", 60, "a50"),
        ("a4 a5", 0, ""),
        ("a4 a5", 999, ""),
        ("b400 a600", 900, "a600"),  # the older volume is within its namespace's share
    ],
)
def test_a_full_disk_erases_only_trash_that_is_needed_and_of_use(trash, free, erased):
    assert uids(for_full_disk(entries_of(trash), 10_000, free, margin=1000, reserve=100)) == erased


def uids(entries):
    return " ".join(entry.uid for entry in entries)


@pytest.mark.parametrize(
    ("trash", "kept"), [("a30 a80 a70", "a30 a70"), ("a40 a10 b51 b50", "a10 a40 b50"), ("a101", ""), ("", "")]
)
def test_each_namespace_keeps_the_newest_volumes_that_fit_its_share(trash, kept):
    assert uids(sorted(guaranteed(entries_of(trash), 1000))) == kept


@pytest.mark.parametrize(
    ("trash", "last", "missing", "erased"),
    [
        ("a0 a1 a2", "", 0, ""),
        ("a0 a1 a2", "", 1, "a1"),
        ("a0 a1 a2", "", 2, "a2"),
        ("a0 a1 a2", "", 9, "a1 a2"),
        ("a10 a11 b15", "", 11, "b15"),
        ("a10 a11 b15", "", 25, "a10 b15"),
        ("a10 a11 b15", "a10 a11", 1, "b15"),
        ("a1 a2 a9", "", 10, "a1 a9"),
    ],
)
def test_the_largest_namespace_loses_its_oldest_volume_first(trash, last, missing, erased):
    assert uids(choose(entries_of(trash), missing, set(entries_of(last)))) == erased
