"""The marker `sample` divides the cases of a test between plain `./check` and the suite `slow`."""

import subprocess
import sys

import pytest

from tests.check.outcomes import OUTCOMES
from tests.unit.check.clone import write

TESTS = """
import pytest

@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", [pytest.param(0, marks=pytest.mark.slow), 1, 2, 3, 4])
async def test_a(seed): pass

@pytest.mark.parametrize("seed", [5, 6])
def test_b(seed): pass
"""


@pytest.mark.parametrize(("option", "seeds"), [("--skip-slow", "1356"), ("-mslow", "024")])
def test_each_case_is_either_in_the_sample_or_slow(option: str, seeds: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(OUTCOMES, raising=False)  # it belongs to the run around this test
    write("test_seeds.py", TESTS)
    write("conftest.py", "from tests.conftest import pytest_pycollect_makeitem")
    plugins = ["-ptests.check.outcomes", "-ppytest_asyncio.plugin", "--asyncio-mode=auto"]
    command = [sys.executable, "-m", "pytest", *plugins, "--collect-only", "-q", option]
    output = subprocess.check_output(command, text=True)
    assert "".join(line[-2] for line in output.splitlines() if line.startswith("test_seeds.py::")) == seeds
