"""Tests that share servers run in one worker, and the long groups start first."""

import json
from contextlib import contextmanager, nullcontext

import pytest

from tests.unit.check.clone import lines_with, run_pytest, write

CONFTEST = """
import pytest
from tests import groups

@pytest.fixture(scope="session")
def shared(): pass
@pytest.fixture
def lab(shared): pass
@pytest.fixture
def quick(shared): pass

def pytest_collection_modifyitems(items):
    groups.arrange(items)
    for item in items:
        print("group:", item.path.stem, "in", "+".join(mark.args[0] for mark in item.iter_markers("xdist_group")))
"""
MODULES = {
    "e2e/test_a": "def test_it(lab): pass",
    "e2e/test_b": "pytestmark = pytest.mark.three_members\ndef test_it(lab): pass",
    "e2e/test_c": "def test_it(lab): pass\n@pytest.mark.xdist_group('etcd')\ndef test_on_etcd(lab): pass",
    "e2e/test_d": "def test_it(quick): pass",
    "e2e/test_own": "@pytest.fixture\ndef lab(): pass\ndef test_it(lab): pass",
    "integration/rest/test_e": "def test_it(cluster): pass",
    "integration/rest/test_f": "def test_it(cluster): pass",
    "peers/test_g": "def test_it(lab): pass",
    "vm/test_h": "pytestmark = pytest.mark.xdist_group('guest')\ndef test_it(): pass",
    "unit/test_i": "def test_it(): pass",
}


def test_fixtures_and_markers_decide_the_groups_and_durations_their_order():
    write("tests/conftest.py", CONFTEST)
    write("tests/integration/rest/conftest.py", "import pytest\n@pytest.fixture(scope='session')\ndef cluster(): pass")
    write("tests/durations.json", json.dumps({"tests/e2e/test_own.py": 100}))
    for module, source in MODULES.items():
        write(f"tests/{module}.py", f"import pytest\n{source}")
    assert lines_with("group: ", run_pytest("--collect-only", "--quiet", "tests")) == [
        "test_own in tests/e2e/test_own.py",
        "test_e in tests/integration/rest",
        "test_f in tests/integration/rest",
        "test_a in lab of e2e",
        "test_c in lab of e2e",
        "test_b in lab with three members",
        "test_d in quick lab",
        "test_g in lab of peers",
        "test_h in guest",
        "test_i in ",
        "test_c in etcd+lab of e2e",
    ]


def test_a_leak_in_a_shared_lab_fails_the_teardown_and_not_the_next_test() -> None:
    from tests.e2e.labs import Shared

    @contextmanager
    def leaking():
        yield "first"
        raise AssertionError("a container is left")

    shared = Shared()
    shared.lab("a", leaking)
    assert shared.lab("b", lambda: nullcontext("second")) == "second"
    with pytest.raises(ExceptionGroup) as raised:
        shared.close()
    assert raised.group_contains(AssertionError, match="a container is left")
