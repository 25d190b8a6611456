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

from tests.check import __main__ as command
from tests.check import plan
from tests.check.parts import ROOT
from tests.support.patience import PATIENCE_S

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
def checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Check:
    """Check a file of tests in a folder of its own; answers the exit code, and what was printed after the last heading."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    planned = plan.planned

    def check(tests: str, may_retry: bool = True) -> tuple[int, list[str]]:
        if may_retry:  # as for the suites that need root
            monkeypatch.setattr(plan, "planned", lambda parts: [replace(run, may_retry=True) for run in planned(parts)])
        Path("test_sample.py").write_text(tests)
        code = plan.main(["sim=test_sample.py"])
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
    runs = plan.planned({name: ["x"] for name in ("lint", "unit", "sim", "integration", "e2e")})
    assert [run.name for run in runs if run.may_retry] == ["integration", "labs"]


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
        "from pathlib import Path; from tests.check.runs import Run, together;"
        f"together([Run('endless', ('sh', '-c', 'exec sleep 3600 > {pipe}'), Path('{tmp_path}'))], 0)"
    )
    with subprocess.Popen([sys.executable, "-c", start], cwd=ROOT) as check, pipe.open() as reader:
        check.kill()
        assert select.select([reader], [], [], PATIENCE_S)[0], "the run goes on"


def test_all_that_raises_labs_is_one_queue() -> None:
    wanted = {"provisioning": ["tests/provisioning/test_site.py"], "e2e": ["tests/e2e"], "kubectl": ["tests/kubectl"]}
    (run,) = plan.planned(wanted)
    targets = [word for word in run.command if word.startswith("tests/")]
    assert targets == ["tests/provisioning/test_site.py", "tests/e2e", "tests/kubectl"]
    assert [run.name for run in plan.planned({"unit": ["tests/unit"], "sim": ["tests/sim"]})] == ["unit", "sim"]


@pytest.mark.usefixtures("checked")
@pytest.mark.parametrize(("passes", "code"), [(True, 3), (False, 1)])
def test_without_privileges_the_rest_runs_and_the_result_is_partial(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], passes: bool, code: int
) -> None:
    Path("test_sample.py").write_text(f"def test_it(): assert {passes}")
    Path("scripts").mkdir()
    Path("scripts/setup").symlink_to(shutil.which("echo"))
    monkeypatch.setattr(command, "ROOT", Path.cwd())
    monkeypatch.setattr(command, "is_privileged", lambda: False)
    monkeypatch.setattr(command, "chosen", lambda _: {"sim": ["test_sample.py"], "e2e": ["tests/e2e"]})
    monkeypatch.setattr(sys, "argv", ["check"])
    monkeypatch.setattr(os, "execv", lambda _, argv: sys.exit(plan.main(argv[3:])))
    with pytest.raises(SystemExit, match=str(code)):
        command.main()
    output = capfd.readouterr().out
    assert "\n--python\n" in output
    assert "not run: e2e" in output.rpartition("==>")[2]
