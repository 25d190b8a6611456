"""Every test belongs to a suite, and a suite passes only if all its steps ran and passed on these files."""

import subprocess
from pathlib import Path

import pytest

from tests.check import layout, needs, ondemand, results
from tests.check.parts import PARTIAL, ROOT
from tests.check.suites import Suite

TEST = "def test_it(): pass\n"
MARKED = "pytestmark = [pytest.mark.suite('{}'), pytest.mark.needs('{}')]\n" + TEST


def write(file: str, text: str) -> None:
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    Path(file).write_text(text)


@pytest.fixture(autouse=True)
def clone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    write(".gitignore", "build\n")
    write("scripts/check-kernel", "")
    subprocess.run(
        "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a", shell=True, check=True
    )


def test_a_suite_whose_needs_are_missing_neither_runs_nor_passes(monkeypatch, capfd):
    monkeypatch.setitem(needs.NEEDS, "tape", needs.Need("false", "buy one"))
    suites = [Suite("a", "", ("touch ran",), needs=("tape",)), Suite("b", "", ("true",), needs=())]
    assert ondemand.main(suites, resume=False) == PARTIAL
    assert "\nnot run: a: needs tape (buy one)\npassed: b" in capfd.readouterr().out
    assert not Path("ran").exists()
    assert ondemand.main([Suite("c", "", ("false",), needs=()), *suites], resume=False) == 1


def test_resuming_skips_only_the_steps_that_passed_with_the_same_files_and_settings(monkeypatch):
    suite = Suite("a", "", ("printf 1 >>build/ran", "printf 2 >>build/ran; test -e build/fixed"), {"N": "9"}, needs=())

    def run(resume=True):
        write("build/ran", "")
        return ondemand.main([suite], resume=resume), Path("build/ran").read_text()

    assert run() == (1, "12")
    write("build/fixed", "")
    assert run() == (0, "2")
    assert run(resume=False) == (0, "12")
    for file in ("scripts/check-kernel", "untracked"):
        write(file, "changed")
        assert run() == (0, "12")
    monkeypatch.setenv("STEERSMAN_N", "1")
    assert run() == (0, "12")


def test_an_interrupted_suite_keeps_its_passed_steps_and_has_not_passed(monkeypatch):
    def run_step(suite, step, environment):
        if step == "second":
            raise KeyboardInterrupt
        return True

    monkeypatch.setattr(ondemand, "_run_step", run_step)
    with pytest.raises(KeyboardInterrupt):
        ondemand.main([Suite("a", "", ("first", "second"), needs=())], resume=False)
    result = results.load()["a"]
    assert (result.outcome, [*result.passed_steps]) == (results.UNFINISHED, ["first"])


@pytest.mark.parametrize(("body", "code"), [("pass", 0), ("assert False", 1), ("pytest.skip()", 1)])
def test_a_step_needs_a_test_that_passes(body, code):
    write("tests/test_a.py", f"import pytest\ndef test_it(): {body}")
    assert ondemand.main([Suite("a", "", ("tests/test_a.py",), needs=())], resume=False) == code


@pytest.mark.parametrize(
    ("file", "source", "problem"),
    [
        ("tests/e2e/test_a.py", TEST, ""),
        ("tests/other/test_a.py", MARKED.format("slow", "sshd"), ""),
        ("tests/e2e/test_a.py", "from tests.e2e.test_b import pod", "imports a test"),
        ("tests/e2e/test_a.py", "from .test_b import pod", "imports a test"),
        ("tests/e2e/a.py", "from tests.e2e import (\n    labs,\n    test_b,\n)", "imports a test"),
        ("tests/e2e/a.py", TEST, "does not collect"),
        ("tests/other/test_a.py", TEST, "no suite runs it"),
        ("tests/unit/build/test_a.py", TEST, "no suite runs it"),
        ("tests/e2e/test_a.py", MARKED.format("slwo", "sshd"), "no suite slwo"),
        ("tests/e2e/test_a.py", MARKED.format("slow", "shhd"), "no need shhd"),
        ("tests/e2e/test_a.py", MARKED.format("slow", "guest"), "does not name it"),
        ("tests/e2e/test_a.py", "@pytest.mark.suite('slow')\n" + TEST, "into the module's"),
    ],
)
def test_the_layout_check_finds_misplaced_tests(tmp_path, file, source, problem):
    write(file, source)
    problems = layout.problems(tmp_path, [file], {"slow": Suite("slow", "", ("true",))})
    assert [problem in message for message in problems] == ([True] if problem else [])
