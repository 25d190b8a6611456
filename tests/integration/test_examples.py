"""The examples' own tests pass when pytest runs them from the clone, as the guides say."""

import subprocess
import sys

import pytest

from tests.check.machine import ROOT, source_files

pytestmark = [pytest.mark.release, pytest.mark.needs("helm4")]


@pytest.mark.parametrize("file", source_files("examples/**/test_*.py"))
def test_the_tests_of_an_example_pass(file: str) -> None:
    command = [sys.executable, "-m", "pytest", "--import-mode=prepend", file]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert " passed" in result.stdout
