"""The linter finds the tests that no tier would run."""

import pytest

from tests.check import layout
from tests.unit.check.clone import PASSES


@pytest.mark.parametrize("file", ["tests/e2e/test_a.py", "tests/other/test_a.py", "examples/a/test_a.py"])
def test_any_directory_of_tests_is_accepted(file):
    assert layout.problem(file, PASSES) is None


@pytest.mark.parametrize(
    ("file", "source", "problem"),
    [
        ("tests/e2e/test_a.py", "from tests.e2e.test_b import pod", "imports a test"),
        ("tests/e2e/test_a.py", "from .test_b import pod", "imports a test"),
        ("tests/e2e/a.py", "from tests.e2e import (\n    labs,\n    test_b,\n)", "imports a test"),
        ("tests/e2e/a.py", PASSES, "does not collect"),
        ("bench/test_a.py", PASSES, "no tier runs it"),
        ("tests/unit/build/test_a.py", PASSES, "no tier runs it"),
    ],
)
def test_misplaced_tests_are_found(file, source, problem):
    assert problem in layout.problem(file, source)
