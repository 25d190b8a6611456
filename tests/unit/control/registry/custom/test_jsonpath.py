"""What the JSONPaths of a definition select."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.custom.jsonpath import find

DOCUMENT = {"list": [{"a": 1}, {"a": 2}], "map": {"x": {"a": 3}}, "[*]": 4}


@pytest.mark.parametrize(
    ("path", "expected"), [(".list[*].a", [1, 2]), (".map[*].a", []), (".map.*.a", [3]), (".['[*]']", [4])]
)
def test_star_in_brackets_selects_only_from_lists(path: str, expected: list[Any]) -> None:
    assert find(DOCUMENT, path) == expected
