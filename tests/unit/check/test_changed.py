"""`--changed` finds the files that have changed, and their tests."""

from pathlib import Path

import pytest

from tests.check import arguments, changed
from tests.unit.check.clone import git, write

FILES = {
    "docs/guides/runs.md": "```sh\ntrue\n```\n",
    "docs/guides/shows.md": "<!-- not run: needs a cloud -->\n```sh\ntrue\n```\n",
    "tests/unit/test_core.py": "from tests.support import (\n    other,\n    objects,\n)\n",
    "tests/sim/raft/test_worlds.py": "",
    "tests/support/objects.py": "",
    "tests/integration/processes.py": "from tests.support.objects import pod\n",
    "tests/integration/rest/conftest.py": "from tests.integration.processes import start\n",
    "tests/integration/net/test_program.py": 'ARGV = ["-m", "tests.support.program"]\n',
    "tests/e2e/clients/test_manual.py": "",
    "tests/e2e/clients/test_readme.py": "",
    "tests/e2e/test_samples.py": 'SAMPLES = HERE / "samples"\n',
}


@pytest.mark.parametrize(
    ("file", "tests"),
    [
        ("control/steersman_control/raft/log.py", {"unit", "sim/raft"}),
        ("control/steersman_control/raft/table.json", {"unit", "sim/raft"}),
        ("tests/unit/test_core.py", {"unit/test_core.py"}),
        ("tests/unit/test_gone.py", set()),
        ("tests/support/objects.py", {"unit/test_core.py", "integration/rest"}),
        ("tests/support/program.py", {"integration/net/test_program.py"}),
        ("tests/integration/rest/conftest.py", {"integration/rest"}),
        ("tests/e2e/samples/new/a.yaml", {"e2e/test_samples.py"}),
        ("docs/guides/runs.md", {"e2e/clients/test_manual.py::test_the_commands_of_a_page_work[docs/guides/runs.md]"}),
        ("docs/guides/shows.md", set()),
        ("README.md", {"e2e/clients/test_readme.py"}),
        ("pyproject.toml", {"unit", "sim", "integration", "e2e"}),
    ],
)
def test_a_file_leads_to_its_tests(file, tests):
    for name, text in FILES.items():
        write(name, text)
    assert set(changed.affected([file], Path.cwd())) == {f"tests/{name}" for name in tests}


@pytest.fixture
def branch():
    write("control/steersman_control/raft/log.py", "some text")
    git("init", "--initial-branch=main")
    git("add", ".")
    git("commit", "-m", "a")
    git("switch", "--create", "work")


@pytest.mark.usefixtures("branch")
def test_a_moved_file_counts_in_both_places():
    git("mv", "control/steersman_control/raft/log.py", "control/log.py")
    git("commit", "-m", "b")
    assert changed.files(Path.cwd()) == ["control/log.py", "control/steersman_control/raft/log.py"]


@pytest.mark.usefixtures("branch")
def test_a_name_outside_ascii_is_not_quoted():
    write("control/größe.py", "")
    assert changed.files(Path.cwd()) == ["control/größe.py"]


@pytest.mark.usefixtures("branch")
def test_the_slow_tests_of_a_changed_file_run_too():
    assert not arguments.parse(["--changed"]).skip_slow


def test_a_selection_keeps_the_narrower_of_two_paths():
    selection = {"unit": ["tests/unit/net"], "sim": ["tests/sim"], "e2e": ["tests/e2e"]}
    tests = ["tests/unit", "tests/sim/raft", "tests/integration/net"]
    assert arguments.narrowed(selection, tests) == {"unit": ["tests/unit/net"], "sim": ["tests/sim/raft"]}
