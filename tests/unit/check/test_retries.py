"""A retry forgives a test that fails once, reports it, and hides nothing else."""

import subprocess
from pathlib import Path

import pytest

from tests.check import tiers
from tests.unit.check.clone import lines_with, run_pytest, write

HEAD = """
import os, signal
from pathlib import Path
import pytest

def is_first(name):
    existed = Path(name).exists()
    Path(name).touch()
    return not existed
"""
FAILS_ONCE = "def test_it(): assert not is_first('it')\n"
LEAK = "@pytest.fixture\ndef leaks():\n    yield\n    assert not is_first('leak')\n"
NOT_FORGIVEN = {
    "a teardown": f"{LEAK}def test_it(leaks): pass",
    "a teardown after a failure": f"{LEAK}def test_it(leaks): assert not is_first('it')",
    "a teardown after an xfail": f"{LEAK}@pytest.mark.xfail\ndef test_it(leaks): assert False",
    "a module's teardown": LEAK.replace("fixture", "fixture(scope='module')") + "def test_it(leaks): pass",
    "a module's teardown after a retry": LEAK.replace("fixture", "fixture(scope='module')")
    + "def test_it(leaks): assert not is_first('it')",
    "a fault test": f"@pytest.mark.no_retry\n{FAILS_ONCE}",
    "an unbounded test": f"@pytest.mark.unbounded\n{FAILS_ONCE}",
    "a teardown between parameters": LEAK.replace("fixture", "fixture(scope='module', params=[1, 2])")
    + "def test_it(leaks): pass",
    "a file that an earlier test left open": "files = []\n"
    "def test_a(): files.append(open(__file__))\ndef test_b(): files.clear()",
    "a skip on retry": "def test_it():\n    assert not is_first('it')\n    pytest.skip()",
    "four failures": "@pytest.mark.parametrize('name', 'abcd')\ndef test_it(name): assert not is_first(name)",
    "a second failure": "def test_it(): assert False",
    "a retry that hangs": "@pytest.mark.timeout(1)\ndef test_it(): signal.pause()",
    "a crash": "def test_it():\n    if is_first('it'): os._exit(1)",
}


def retried(tests: str) -> subprocess.CompletedProcess[str]:
    write("tests/unit/test_a.py", HEAD + tests)
    return run_pytest("tests/unit", "-n1", *tiers.GROUPED, *tiers.RETRIES)


def test_a_test_that_fails_once_passes_and_is_reported_with_its_failure():
    result = retried(
        f"{FAILS_ONCE}@pytest.fixture(scope='module')\ndef late(): assert not is_first('late')\ndef test_late(late): pass"
    )
    assert result.returncode == 0, result.stdout
    assert lines_with("flaky: tests/unit/test_a.py::", result) == ["test_it", "test_late"]
    assert "assert not is_first('it')" in result.stdout
    assert "2 passed, 2 rerun" in result.stdout.splitlines()[-1]


@pytest.mark.sample(3)
@pytest.mark.parametrize("case", NOT_FORGIVEN)
def test_a_retry_does_not_hide(case: str):
    result = retried(f"def test_well(): pass\n{NOT_FORGIVEN[case]}")
    assert result.returncode == 1, result.stdout
    assert lines_with("failed: ./check", result)


@pytest.mark.release
def test_a_retry_keeps_the_lab_of_its_module_and_takes_it_down_once():
    result = retried(
        "def note(text):\n    with open('log', 'a') as log: log.write(text)\n"
        "@pytest.fixture(scope='module')\ndef lab():\n    note('up ')\n    yield\n    note('down')\n"
        "def test_it(lab): assert not is_first('it')"
    )
    assert result.returncode == 0, result.stdout
    assert Path("log").read_text() == "up down"


@pytest.mark.release
def test_a_subtest_that_fails_once_is_flaky():
    result = retried("def test_it(subtests):\n    with subtests.test(): assert not is_first('it')")
    assert result.returncode == 0, result.stdout
    assert lines_with("flaky: ", result) == ["tests/unit/test_a.py::test_it"]
    assert lines_with("failed: ", result) == []


def test_only_tests_with_servers_are_retried():
    assert [step.name for step in tiers.merge([]) if "--reruns=1" in step.command] == ["servers"]
