"""A disk that runs low gives up no more trash than it needs."""

import pytest

from node.volumes.trashshares import Entry, choose, for_reservation, for_shortage, guaranteed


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


def entries_of(text):
    """Build entries, oldest first, from words such as a30: the namespace and the size."""
    return [Entry(word, word[0], int(word[1:])) for word in text.split()]


@pytest.mark.parametrize(
    ("trash", "kept", "free", "erased"),
    [
        ("a120", "", 150, ""),
        ("a120", "", 149, "a120"),
        ("a120 b20", "b20", 130, ""),  # the share counts as free, so no pod would be evicted
        ("a120 b20", "b20", 129, "a120"),
        ("a60 b10", "b10", 80, "a60"),
        ("a60 b10", "b10", 79, ""),  # a pod is evicted in any case
        ("a60 b10", "b10", 49, "a60"),  # the disk is about to be full
    ],
)
def test_trash_is_erased_only_if_that_prevents_an_eviction(trash, kept, free, erased):
    assert uids(for_shortage(entries_of(trash), set(entries_of(kept)), free, 150, 50, 5)) == erased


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


@pytest.mark.parametrize(("missing", "erased"), [(5, "a5"), (25, "a5 b20"), (26, "")])
def test_a_reservation_takes_no_other_namespaces_share(missing, erased):
    assert uids(for_reservation(entries_of("b20 b30 a5"), set(entries_of("b30 a5")), "a", missing)) == erased
