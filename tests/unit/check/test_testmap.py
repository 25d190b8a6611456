"""The tables behind `--changed` and `--resume` are complete, and name only what exists."""

import re

from tests.check import changed
from tests.check.markers import on_demand
from tests.check.parts import ROOT, source_files
from tests.check.results import DOCUMENTS, is_test_module
from tests.check.steps import DOCUMENT_TESTS
from tests.check.testmap import TESTS

FILES = source_files()
PRODUCT = (
    "ansible/",
    "cli/",
    "common/",
    "control/",
    "installer/",
    "lab/",
    "monitoring/",
    "net/",
    "node/",
    "sdk/",
    "storage/",
)
TARGETS = {f"tests/{test}" for tests in TESTS.values() for test in tests}
ADVICE = "correct tests/check/testmap.py"


def test_every_source_file_has_a_row():
    assert [file for file in FILES if file.startswith(PRODUCT) and not changed.mapped(file)] == [], ADVICE


def test_every_row_matches_a_file():
    assert [prefix for prefix in TESTS if not any(file.startswith(prefix) for file in FILES)] == [], ADVICE


def test_every_row_names_tests_that_exist_outside_the_longer_suites():
    for target in TARGETS:
        path, _, test = target.partition("::")
        assert (ROOT / path).exists(), ADVICE
        assert path not in on_demand(), ADVICE
        assert not test or f"def {test}(" in (ROOT / path).read_text(), ADVICE


def test_every_directory_of_simulations_and_integration_tests_has_a_row():
    modules = [file for file in filter(is_test_module, FILES) if file not in on_demand()]
    places = {"/".join(file.split("/")[:3]) for file in modules if file.startswith(("tests/sim", "tests/integration"))}
    assert [place for place in places if not any(target.startswith(place) for target in TARGETS)] == [], ADVICE


def test_only_the_document_tests_read_the_files_that_discard_no_other_result():
    path = re.compile('"(' + "|".join(map(re.escape, DOCUMENTS)) + '|docs" /)')
    with_own_samples = ("tests/check/", "tests/unit/check/", "tests/unit/test_site.py")
    helpers = ("tests/reference/", "tests/compatibility/")  # of test_reference.py and test_surface.py
    sources = [file for file in source_files("tests/*.py") if not file.startswith((*with_own_samples, *helpers))]
    readers = {file for file in sources if path.search((ROOT / file).read_text())}
    assert readers <= set(DOCUMENT_TESTS), "add the test to DOCUMENT_TESTS in tests/check/steps.py"
