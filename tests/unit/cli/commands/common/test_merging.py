"""An edit is merged with concurrent changes item by item."""

import pytest

from steersman_cli.framework.merging import EditConflictError, apply_edit


def merged(original, edited, current):
    result = {"spec": current, "metadata": {}}
    apply_edit({"spec": original}, {"spec": edited}, result)
    return result.get("spec")


def items(names):
    """Each letter is an item. A capital letter is that item after a change."""
    return [{"name": name.lower(), "changed": name.isupper()} for name in names]


@pytest.mark.parametrize(
    ("original", "edited", "current", "expected"),
    [
        ("ab", "Ab", "aB", "AB"),
        ("ab", "b", "abc", "bc"),
        ("ab", "xab", "aby", "xaby"),
        ("ab", "ba", "Ab", "bA"),
        ("ab", "Ab", "ba", "bA"),
        ("ab", "Ab", "a", "A"),
        ("ab", "abc", "Abc", "Abc"),
    ],
)
def test_changes_to_different_items_are_merged(original, edited, current, expected):
    assert merged(items(original), items(edited), items(current)) == items(expected)


@pytest.mark.parametrize(
    ("original", "edited", "current"),
    [("ab", "b", "Ab"), ("ab", "Ab", "b"), ("abc", "bac", "acb"), ("a", "ab", "aB"), ("aa", "Aa", "aA")],
)
def test_contradicting_changes_conflict(original, edited, current):
    with pytest.raises(EditConflictError):
        merged(items(original), items(edited), items(current))


def test_ports_differ_by_protocol():
    tcp = {"port": 53, "protocol": "TCP"}
    udp = {"port": 53, "protocol": "UDP"}
    assert merged([tcp, udp], [tcp], [tcp | {"nodePort": 1}, udp]) == [tcp | {"nodePort": 1}]


@pytest.mark.parametrize(
    ("edited", "current"),
    [("/mine", "/theirs"), ("/mine", None), (None, "/theirs")],
    ids=["both-rename", "they-delete", "i-delete"],
)
def test_an_item_whose_key_is_edited_is_neither_duplicated_nor_brought_back(edited, current):
    sides = ([{"name": "data", "mountPath": path}] if path else [] for path in ("/data", edited, current))
    with pytest.raises(EditConflictError):
        merged(*sides)


def test_two_new_items_with_the_same_key_are_not_blended():
    theirs = {"key": "a", "effect": "NoExecute"}
    with pytest.raises(EditConflictError):
        merged([], [theirs | {"tolerationSeconds": 5}], [theirs])


def test_a_new_item_that_the_server_has_stored_with_defaults_is_no_conflict():
    stored = [{"name": "a", "imagePullPolicy": "Always"}]
    assert merged([], [{"name": "a"}], stored) == stored
