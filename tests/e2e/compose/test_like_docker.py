"""`steer compose` behaves like Docker Compose on a real Docker Engine. `comparison.py` says how to write a case."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.compose import comparison
from tests.e2e.compose.comparison import CASES, Side
from tests.e2e.labs import raised

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("d")  # short, because it holds a socket


@pytest.fixture(scope="module")
def sides(directory: Path) -> Iterator[tuple[Side, Side]]:
    with raised("d", 1, 2, directory, "--offline") as lab, comparison.sides(lab, directory) as both:
        yield both


@pytest.mark.parametrize("case", sorted(path.stem for path in CASES.glob("*.sh")))
def test_a_script_prints_the_same_as_with_docker(sides: tuple[Side, Side], case: str, tmp_path: Path) -> None:
    difference = comparison.difference(case, sides, tmp_path)
    assert not difference, difference
