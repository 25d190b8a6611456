"""The examples' own tests pass when pytest runs them in their directory, as a user does."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.check.machine import ROOT, source_files

pytestmark = [pytest.mark.release, pytest.mark.needs("helm4")]


@pytest.mark.parametrize("file", source_files("examples/**/test_*.py"))
def test_the_tests_of_an_example_pass(file: str) -> None:
    path = Path(ROOT, file)
    command = [sys.executable, "-m", "pytest", "--override-ini=addopts=", path.name]  # without our plug-ins
    result = subprocess.run(command, cwd=path.parent, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert " passed" in result.stdout
