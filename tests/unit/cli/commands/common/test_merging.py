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
