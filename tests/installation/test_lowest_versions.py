"""An installation with pip, in which every dependency has exactly the lowest version that pyproject.toml allows."""

import shutil
import sys
import tomllib
from pathlib import Path

import pytest

from tests.check.machine import ROOT
from tests.installation.trial import copy_checkout, guestbook_page, run, uncompiled_modules

pytestmark = [pytest.mark.release, pytest.mark.needs("python3.11"), pytest.mark.timeout(1200)]

TEST_TOOLS = ("hypothesis", "pytest", "pytest-asyncio", "pytest-timeout", "pytest-xdist")
# pytest's arguments for the unit tests that depend most on a library's behaviour.
LIBRARY_TESTS = (
    "tests/unit/cli/commands/common",
    "tests/unit/cli/test_outline.py::test_values_and_longer_lines_have_the_same_completions",
    "tests/unit/common/images",
    "tests/unit/control/api/authentication",
    "tests/unit/control/api/rest/test_connection.py",
    "tests/unit/control/autoscale/test_prometheus.py",
    "tests/unit/control/ca",
    "tests/unit/control/cel",
    "tests/unit/control/ingress/acme",
    "tests/unit/control/promql",
    "tests/unit/control/registry/test_hostile_input.py",
    "tests/unit/control/scheduler",
    "tests/unit/net/dns",
    "tests/unit/node/pressure",
    "tests/unit/steersman/models",
)
FIXTURE_TESTS = (
    "tests/integration/testcluster/test_reset.py",
    "tests/integration/testcluster/test_server_trust.py",
    "tests/integration/testcluster/test_simulated_nodes.py",
)


def lowest_versions() -> list[str]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    return [text.replace(">=", "==") for text in (*project["dependencies"], *extras["tracing"])]


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return copy_checkout(tmp_path_factory.mktemp("checkout"))


@pytest.fixture(scope="module")
def environment(checkout: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """uv installs the dependencies, because it is faster. pip then builds Steersman with its declared build tools."""
    environment = tmp_path_factory.mktemp("lowest") / "environment"
    uv, python = Path(sys.executable).with_name("uv"), environment / "bin/python"
    run(uv, "venv", "--python", str(shutil.which("python3.11")), environment)
    options = ("--python", python, "--only-binary=:all:", "--compile-bytecode")
    run(uv, "pip", "install", *options, "pip", *TEST_TOOLS, *lowest_versions())
    run(python, "-m", "pip", "install", "--no-deps", checkout)
    return environment


def test_the_lowest_versions_satisfy_each_other(environment: Path) -> None:
    assert "No broken requirements" in run(environment / "bin/python", "-m", "pip", "check")


def test_steer_starts_from_bytecode(environment: Path) -> None:
    assert uncompiled_modules(environment) == []


def test_the_unit_tests_of_libraries_pass(environment: Path, checkout: Path) -> None:
    options = ("-q", "-W", "default")  # old libraries warn about their own use of newer ones

    assert " passed" in run(environment / "bin/python", "-m", "pytest", *options, *LIBRARY_TESTS, cwd=checkout)


def test_the_fixtures_tests_pass(environment: Path, checkout: Path) -> None:
    options = ("-q", "-W", "default")

    assert " passed" in run(environment / "bin/python", "-m", "pytest", *options, *FIXTURE_TESTS, cwd=checkout)


def test_a_lab_serves_the_guestbook(environment: Path, tmp_path: Path) -> None:
    assert "* installed" in guestbook_page(environment, tmp_path / "config.yaml")
