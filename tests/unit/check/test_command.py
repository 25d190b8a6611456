"""`./check` fails when a step fails, passes only if everything ran, and leaves no process behind."""

import os
import select
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.check import __main__ as command
from tests.check import running, tiers
from tests.check.machine import ROOT
from tests.check.running import Kind, Step
from tests.support.patience import PATIENCE_S
from tests.unit.check.clone import MARKED, PASSES, lines_with, run, write

SAMPLE = "tests/unit/test_a.py"


@pytest.fixture(autouse=True)
def no_linters(clone: None) -> None:
    write("tests/check/linters.py", "LINTERS = {'style': ('true',)}")


def test_without_root_the_rest_runs_and_the_result_is_incomplete():
    write(SAMPLE, MARKED)
    result = run("./check")
    assert result.returncode == 3, result.stdout
    assert "leaving out the tests with servers" in result.stdout
    assert " 1 passed" in result.stdout.splitlines()[-1]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("file", "source", "culprit"),
    [
        (SAMPLE, "def test_wrong(): assert 1 == 2", f"./check {SAMPLE}::test_wrong"),
        (SAMPLE, "import missing", f"./check {SAMPLE}"),
        (SAMPLE, "", "commit: see build/check/commit.log"),
        ("tests/unit/conftest.py", "import os; os._exit(0)", "commit: see build/check/commit.log"),
        ("tests/check/linters.py", "LINTERS = {'style': ('false',)}", "style: see build/check/style.log"),
    ],
    ids=["a test", "an import", "no test", "an early exit", "a linter"],
)
def test_a_failure_fails_the_check_and_is_named(file, source, culprit):
    write(SAMPLE, PASSES)
    write(file, source)
    result = run("./check")
    assert result.returncode == 1, result.stdout
    assert culprit in lines_with("failed: ", result)


@pytest.mark.release
def test_a_path_is_relative_to_the_users_directory_and_includes_every_tier(monkeypatch):
    write(SAMPLE, MARKED)
    monkeypatch.chdir("tests/unit")
    result = run("../../check", "test_a.py", "-k", "not commit")
    assert result.returncode == 0, result.stdout
    assert " 2 passed, 1 deselected" in result.stdout.splitlines()[-1]


def test_a_failed_set_up_ends_with_a_message():
    write("scripts/setup", "#!/bin/sh\nexit 1")
    result = run("./check", "lint")
    assert result.returncode == 1
    assert result.stdout.startswith("check: the set-up failed")


def test_no_test_runs_after_the_installation_of_its_programs_has_failed(monkeypatch, capfd):
    write("scripts/setup", "#!/bin/sh\necho no mirror; exit 1")
    monkeypatch.setattr(tiers, "LINTERS", {})
    steps = tiers.merge([])
    running.run(steps)
    assert [step.name for step in steps if step.process] == ["set-up"]
    assert "no mirror" in capfd.readouterr().out


@pytest.mark.release
@pytest.mark.parametrize(
    ("skipped", "code"),
    [
        ("@pytest.mark.needs('cel-cases')\ndef test_it(): pass\n" + PASSES, 3),
        ("def test_it(): pytest.skip('restic is not installed')\n" + PASSES, 3),
        ("def test_it(): pytest.skip('the kernel lacks IPVS')\n", 3),
        ("def test_it(): pytest.skip('the kernel lacks IPVS')\n" + PASSES, 0),
        ("@pytest.mark.needs('guest')\ndef test_it(): pass\n", 0),
    ],
    ids=["a need", "a program", "a whole module", "a feature of the kernel", "a test that a guest runs"],
)
def test_a_release_is_incomplete_if_a_test_could_have_run(skipped, code, monkeypatch):
    monkeypatch.delenv("STEERSMAN_CEL_CASES", raising=False)
    write(SAMPLE, PASSES)
    write("tests/unit/test_b.py", f"import pytest\n{skipped}")
    assert command.run([tiers.commit(["-n0"])], is_release=True) == code


def test_what_must_work_without_root_cannot_mount_even_as_root():
    write(SAMPLE, "import ctypes\ndef test_it(): assert ctypes.CDLL(None).unshare(0x20000) == -1  # CLONE_NEWNS")
    assert command.run([tiers.commit(["-n0"])]) == 0


def test_a_failure_is_printed_while_the_other_tests_still_run():
    write(SAMPLE, "def test_wrong(): assert 1 == 2\ndef test_endless(): __import__('signal').pause()")
    with subprocess.Popen(["./check", "commit", "-n0"], stderr=subprocess.PIPE, text=True) as check:
        is_printed = any("assert 1 == 2" in line for line in check.stderr)
        check.terminate()
    assert is_printed


@pytest.mark.skipif(not shutil.which("setpriv"), reason="util-linux is not installed")
@pytest.mark.sample(1)
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT, signal.SIGTERM], ids=lambda number: number.name)
def test_the_steps_end_with_the_check(number):
    os.mkfifo("pipe")  # the step holds it open, so its reader sees the step begin and end
    write("tests/check/linters.py", "LINTERS = {'endless': ('sh', '-c', 'exec sleep 3600 > pipe')}")
    with subprocess.Popen(["./check", "lint"]) as check, Path("pipe").open() as reader:
        check.send_signal(number)
        assert select.select([reader], [], [], PATIENCE_S)[0], "the step goes on"
    assert check.returncode != 0


def test_steps_that_compute_take_turns_beside_the_others(monkeypatch):
    monkeypatch.setattr(running, "CORES", 1)
    os.mkfifo("pipe")
    steps = [
        Step("first", ["sh", "-c", "cat pipe && touch done"], cores=1),
        Step("second", ["test", "-e", "done"], cores=1),
        Step("beside", ["sh", "-c", "echo > pipe"], Kind.INSTALLING),
    ]
    running.run(steps)
    assert all(step.has_passed for step in steps)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["backup"], "backup is not a path under tests/"),
        (["docs"], "docs is not a path under tests/"),
        (["--part", "2"], "options of ./check release"),
        (["release", "tests/unit"], "takes no other tier or path"),
        (["-x", "tests/unit"], "put tests/unit before the options"),
        (["--part", "2", "release"], "put release before the options"),
    ],
)
def test_arguments_that_would_be_misread_are_refused(words, message, capsys):
    with pytest.raises(SystemExit):
        command.parse(words, ROOT)
    assert message in capsys.readouterr().err
