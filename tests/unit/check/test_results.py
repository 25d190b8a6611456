"""A result belongs to the content that can affect it."""

from pathlib import Path

import pytest

from tests.check.results import Content
from tests.check.steps import DOCUMENT_TESTS, Step, default_steps
from tests.unit.check.clone import git, write

STEPS = (
    Step("unit", (), targets=("tests/unit",), ignored=("tests/unit/test_long.py",)),
    Step("module", (), targets=("tests/e2e/test_a.py::test_it",), servers=True),
    Step("guest", ("boot",), suite="cel", servers=True),
    Step("links", ("follow",), reads_documents=True),
)
EVERY_STEP = {step.name for step in STEPS}


def discarded_by(change) -> set[str]:
    before = Content()
    change()
    after = Content()
    return {step.name for step in STEPS if before.key(step) != after.key(step)}


@pytest.mark.parametrize(
    ("file", "discarded"),
    [
        ("CHANGELOG.md", {"links"}),
        ("docs/reference/support.md", {"links"}),
        ("docs/guides/compose.md", EVERY_STEP),
        ("control/steersman_control/main.py", EVERY_STEP),
        ("tests/e2e/größe.yaml", EVERY_STEP),
        ("tests/e2e/conftest.py", EVERY_STEP),
        ("tests/e2e/test_a.py", {"module", "guest", "links"}),
        ("tests/e2e/test_b.py", {"guest", "links"}),
        ("tests/unit/test_a.py", {"unit", "links"}),
        ("tests/unit/test_long.py", {"links"}),
        (".venv/lib/python3.11/site-packages/click-9.dist-info/RECORD", EVERY_STEP),
        ("build/log", set()),
    ],
)
def test_a_file_discards_only_the_results_that_it_can_affect(file, discarded):
    assert discarded_by(lambda: write(file, "new")) == discarded


@pytest.mark.parametrize(
    "change",
    [Path.unlink, lambda path: path.chmod(0o755), lambda path: path.rename("other")],
    ids=["deleted", "made executable", "renamed"],
)
def test_a_file_that_changes_in_another_way_discards_all_results(change):
    write("script", "")
    assert discarded_by(lambda: change(Path("script"))) == EVERY_STEP


@pytest.mark.parametrize(
    ("target", "reads_documents"),
    [("tests/unit/net", False), ("tests/unit/check", True), (f"{DOCUMENT_TESTS[0]}::test_it", True)],
)
def test_selected_unit_tests_depend_on_the_documents_only_if_they_read_them(target, reads_documents):
    (step,) = default_steps({"unit": [target]}, skip_slow=False)
    assert step.reads_documents == reads_documents


def test_a_commit_discards_nothing():
    git("init")
    write("source.py", "")
    assert discarded_by(lambda: (git("add", "."), git("commit", "-m", "a"))) == set()


@pytest.mark.parametrize(
    ("variable", "discarded"),
    [
        ("STEERSMAN_DATA_STEPS", EVERY_STEP),
        ("PYTEST_ADDOPTS", EVERY_STEP),
        ("STEERSMAN_CEL_CASES", {"guest"}),
        ("STEERSMAN_TEST_GAUGE", set()),
    ],
)
def test_a_setting_discards_the_results_that_it_can_affect(monkeypatch, variable, discarded):
    before = {step.name: Content().key(step) for step in STEPS}
    monkeypatch.setenv(variable, "-k one")
    assert {step.name for step in STEPS if Content().key(step) != before[step.name]} == discarded
