"""Markers and paths decide a test's tier, options decide its depth, and a test that cannot run is no pass."""

import pytest

from tests.unit.check.clone import MARKED, PASSES, collected, lines_with, run_pytest, write

NEEDS_FILES = "import pytest\n@pytest.mark.needs('cel-cases')\ndef test_with_files(): assert False\n"


@pytest.fixture(autouse=True)
def no_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("STEERSMAN_CEL_CASES", raising=False)


def test_plain_pytest_runs_the_commit_tier():
    write("tests/unit/test_a.py", MARKED)
    write("tests/e2e/test_b.py", PASSES)
    assert collected() == ["test_commit"]


def test_a_path_selects_its_tests_of_every_tier():
    write("tests/e2e/test_a.py", MARKED)
    assert collected("tests/e2e") == ["test_commit", "test_release", "test_unbounded"]


def test_the_tests_of_an_example_need_neither_root_nor_our_other_plug_ins(monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "-p asyncio")
    write("examples/controller/test_a.py", PASSES)
    result = run_pytest("examples/controller")
    assert result.returncode == 0, result.stdout


def test_each_case_is_either_in_the_sample_or_in_the_release():
    write(
        "tests/unit/test_a.py",
        "import pytest\n"
        "@pytest.mark.sample(2)\n"
        "@pytest.mark.parametrize('seed', [pytest.param(0, marks=pytest.mark.release), 1, 2, 3, 4])\n"
        "async def test_a(seed): pass\n",
    )
    assert collected() == ["test_a[1]", "test_a[3]"]
    assert collected("-m", "release") == ["test_a[0]", "test_a[2]", "test_a[4]"]


def test_workers_and_conftest_get_the_seed_and_the_scale_and_a_failure_repeats_them():
    write("tests/unit/conftest.py", "from tests.support import depth\nassert depth.seed() == 7")
    write(
        "tests/unit/test_a.py",
        "import pytest\nfrom tests.support import depth\n"
        "@pytest.mark.parametrize('seed', depth.seeds(2))\ndef test_a(seed): assert seed != 9\n",
    )
    result = run_pytest("-n2", "--seed", "7", "--scale", "1.5")
    assert "1 failed, 2 passed" in result.stdout
    assert lines_with("failed: ", result) == ["./check 'tests/unit/test_a.py::test_a[9]' --seed 7 --scale 1.5"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("scale", ["0", "-1", "nan", "much"])
def test_a_scale_that_is_no_positive_number_is_refused(scale):
    assert run_pytest(f"--scale={scale}").returncode == pytest.ExitCode.USAGE_ERROR


def test_a_missing_need_skips_its_test_and_names_the_remedy():
    write("tests/unit/test_a.py", NEEDS_FILES + PASSES)
    result = run_pytest()
    assert result.returncode == 0
    (line,) = lines_with("not run: ", result)
    assert line.startswith("tests/unit/test_a.py: needs cel-cases (")


def test_a_misspelt_need_is_refused_even_in_a_test_of_another_tier():
    write(
        "tests/unit/test_a.py",
        "import pytest\npytestmark = [pytest.mark.release, pytest.mark.needs('shhd')]\n" + PASSES,
    )
    result = run_pytest()
    assert result.returncode != 0
    assert "has no need shhd" in result.stdout


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("file", "source", "workers"),
    [
        ("tests/e2e/test_a.py", PASSES, 0),
        ("tests/unit/test_a.py", NEEDS_FILES, 0),
        ("tests/unit/test_a.py", NEEDS_FILES, 2),
    ],
    ids=["no root", "a need", "with workers"],
)
def test_a_run_in_which_every_test_was_skipped_fails(file, source, workers):
    write(file, source)
    result = run_pytest(file, f"-n{workers}")
    assert result.returncode == 1
    assert lines_with("failed: ", result) == ["every test was skipped"]
