"""The check fails when a test fails, and only then."""

from __future__ import annotations

import os
import select
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from tests.check import arguments, plan
from tests.check.arguments import Request
from tests.check.parts import ROOT
from tests.check.steps import Retry, default_steps
from tests.support.patience import PATIENCE_S
from tests.unit.check.clone import write

Check = Callable[..., tuple[int, list[str]]]

ONCE = """
    mark = Path(__file__).with_name("{0}")
    seen = mark.exists()
    mark.touch()
    assert seen, "the first time is too early"
"""
TESTS = f"""
from pathlib import Path
import pytest

def test_well():
    pass

def test_fails_once():{ONCE.format("test")}

@pytest.fixture
def late():{ONCE.format("fixture")}

def test_with_a_fixture_that_fails_once(late):
    pass
"""


@pytest.fixture
def checked(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Check:
    """Check a file of tests. Returns the exit code, and what was printed after the last heading."""
    planned = plan.planned

    def check(tests: str, may_retry: bool = True) -> tuple[int, list[str]]:
        if may_retry:  # as for the parts that need root
            monkeypatch.setattr(plan, "planned", lambda *given: [replace(*planned(*given), retry=Retry.TESTS)])
        Path("test_sample.py").write_text(tests)
        code = plan.main(Request({"sim": ["test_sample.py"]}))
        return code, capfd.readouterr().out.rpartition("==>")[2].splitlines()[1:]

    return check


def test_a_test_that_fails_once_is_reported_and_the_check_passes(checked: Check) -> None:
    code, (first, second, *flaky) = checked(TESTS)
    assert code == 0
    assert "1 failed, 1 passed, 1 error" in first
    assert "2 passed" in second
    assert [line.rpartition("::")[2] for line in flaky] == ["test_fails_once", "test_with_a_fixture_that_fails_once"]
    assert all(line.startswith("flaky: ") for line in flaky)


@pytest.mark.parametrize(
    ("tests", "message"),
    [
        ("def test_wrong():\n    assert 1 == 2\n", "test_sample.py::test_wrong"),
        ("import os\ndef test_gone():\n    os._exit(1)\n", "sim (exit 1)"),
    ],
    ids=["a wrong test", "a process that dies"],
)
def test_what_fails_twice_fails_the_check(tests: str, message: str, checked: Check) -> None:
    code, lines = checked(tests)
    assert code == 1
    assert lines[-1].startswith("failed: ")
    assert message in lines[-1]


def test_deterministic_suites_are_not_retried(checked: Check) -> None:
    assert checked(TESTS, may_retry=False)[0] == 1
    steps = default_steps(arguments.chosen([]), skip_slow=True)
    assert [step.name for step in steps if step.retry is not Retry.NOTHING] == ["labs", "integration"]


LEAK = f"@pytest.fixture\ndef leaks():\n    yield{ONCE.format('leak')}"
NOT_FORGIVEN = {
    "a teardown": f"{LEAK}def test_it(leaks): pass",
    "a teardown after a failure": f"{LEAK}def test_it(leaks):{ONCE.format('it')}",
    "a teardown after an xfail": f"{LEAK}@pytest.mark.xfail\ndef test_it(leaks): assert False",
    "a teardown between parameters": LEAK.replace("fixture", "fixture(scope='module', params=[1, 2])")
    + "def test_it(leaks): pass",
    "a file that an earlier test left open": "pytestmark = pytest.mark.filterwarnings('error')\nfiles = []\n"
    "def test_a(): files.append(open(__file__))\ndef test_b(): files.clear()",
    "an exit during collection": "import os\nos._exit(0)",
    "a skip on retry": f"def test_it():\n    if Path('it').exists(): pytest.skip(){ONCE.format('it')}",
    "four failures": f"def test_a():{ONCE.format('a')}def test_b():{ONCE.format('b')}",
    "a crash after a failure": "import os\ndef test_it(): os._exit(1)",
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("case", NOT_FORGIVEN)
def test_a_retry_does_not_hide(case: str, checked: Check) -> None:
    code, lines = checked(TESTS + NOT_FORGIVEN[case])
    assert code == 1
    assert " passed" in lines[0] or "sim (exit " in lines[0]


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


def test_a_failed_setup_ends_with_a_message(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "tests/check", tmp_path / "tests/check")
    (tmp_path / "scripts").mkdir()
    (tmp_path / "scripts/setup").symlink_to(shutil.which("false"))
    command = [sys.executable, "-S", "-m", "tests.check", "lint"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert result.stderr.startswith("check: the set-up failed")


def test_what_must_work_without_root_cannot_mount_even_as_root(checked: Check) -> None:
    code, _ = checked(
        "import ctypes\ndef test_it():\n    assert ctypes.CDLL(None).unshare(0x20000) == -1  # CLONE_NEWNS\n"
    )
    assert code == 0


@pytest.mark.skipif(not shutil.which("setpriv"), reason="util-linux is not installed")
def test_a_run_ends_when_the_check_is_killed(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"  # the run holds it open, so its reader sees the run begin and end
    os.mkfifo(pipe)
    start = (
        "from tests.check.scheduling import Step, run_steps;"
        f"run_steps([Step('endless', ('sh', '-c', 'exec sleep 3600 > {pipe}'))], 0, print)"
    )
    with subprocess.Popen([sys.executable, "-c", start]) as check, pipe.open() as reader:
        check.kill()
        assert select.select([reader], [], [], PATIENCE_S)[0], "the run goes on"


def test_all_that_starts_labs_is_one_queue() -> None:
    wanted = {
        "provisioning": ["tests/provisioning/test_site.py"],
        "e2e": ["tests/e2e"],
        "kubectl": ["tests/peers/kubectl"],
    }
    (step,) = default_steps(wanted, skip_slow=True)
    assert step.targets == ("tests/provisioning/test_site.py", "tests/e2e", "tests/peers/kubectl")


def test_a_failure_is_printed_while_the_other_tests_still_run() -> None:
    write("test_sample.py", "def test_wrong(): assert 1 == 2\ndef test_endless(): __import__('signal').pause()")
    start = "from tests.check.plan import Request, main; main(Request({'sim': ['test_sample.py']}))"
    with subprocess.Popen([sys.executable, "-c", start], stdout=subprocess.PIPE, text=True) as check:
        is_printed = any("assert 1 == 2" in line for line in check.stdout)
        check.terminate()
    assert is_printed


@pytest.mark.parametrize(
    ("target", "closing"), [("samples", "1 passed, 1 deselected"), ("samples/test_a.py", "2 passed")]
)
def test_a_slow_test_runs_only_if_its_file_is_named(target: str, closing: str, capfd) -> None:
    write("samples/test_a.py", "import pytest\ndef test_a(): pass\n@pytest.mark.slow\ndef test_b(): pass")
    assert plan.main(Request({"sim": [target]})) == 0
    assert closing in capfd.readouterr().out.splitlines()[-1]


@pytest.mark.parametrize(
    ("target", "skip_slow", "flag"),
    [
        ("tests/e2e", True, "--check"),
        ("tests/e2e", False, "--dev"),
        ("tests/e2e/compose/test_compose.py", True, "--dev"),
    ],
)
def test_the_tools_of_slow_tests_are_installed_only_if_they_may_run(target: str, skip_slow: bool, flag: str) -> None:
    (step,) = default_steps({"e2e": [target]}, skip_slow=skip_slow, set_up=True)
    assert step.after.command == ("scripts/setup", flag)


def test_no_test_runs_after_the_installation_of_its_programs_has_failed(capfd) -> None:
    write("scripts/setup", "#!/bin/sh\necho no mirror; exit 1")
    Path("scripts/setup").chmod(0o755)
    assert plan.main(Request({"e2e": ["tests/e2e"]})) == 1
    output = capfd.readouterr().out
    assert "no mirror" in output
    assert output.splitlines()[-1].startswith("failed: set-up (exit 1)")
    assert not Path("build/check/default/labs.log").exists()


@pytest.mark.parametrize(("passes", "code"), [(True, 3), (False, 1)])
def test_without_privileges_the_rest_runs_and_the_result_is_partial(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], passes: bool, code: int
) -> None:
    write("test_sample.py", f"def test_it(): assert {passes}")
    monkeypatch.setattr(arguments, "is_privileged", lambda: False)
    monkeypatch.setattr(arguments, "chosen", lambda _: {"sim": ["test_sample.py"], "e2e": ["tests/e2e"]})
    request = arguments.parse([])
    assert not request.needs_machine
    assert plan.main(request) == code
    assert "not run: e2e" in capfd.readouterr().out.rpartition("==>")[2]


def test_a_module_that_only_its_suite_runs_is_refused_with_that_suite():
    with pytest.raises(ValueError, match=r"run \./check gitops"):
        arguments.chosen([f"{arguments.ROOT}/tests/peers/gitops/test_flux.py"])
