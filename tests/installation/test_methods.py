"""Each way to install Steersman with pip, outside the checkout. The tests run in order, in one environment.

tests/unit/test_distribution.py has the quick checks of the wheels' contents.
"""

from __future__ import annotations

import hashlib
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.installation.trial import commit_all, copy_checkout, guestbook_page, run

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]

CLIENT = {"steersman", "steersman_cli", "steersman_common", "steersman_storage"}
LIGHT = CLIENT | {"steersman_control"}
FULL = LIGHT | {f"steersman_{name}" for name in ("installer", "lab", "monitoring", "net", "node", "root.pth")}
OTHER_PROJECTS = ("control", "examples", "installer", "lab", "monitoring", "net", "node")
LOAD_ENTRY_POINTS = """
from importlib.metadata import distribution
for point in distribution("steersman").entry_points:
    point.load()
"""
# Simulated pods do not answer, so the installation cannot finish.
INSTALL_MONITORING = '"$0" monitoring install --timeout=5s; "$0" get configmaps -n steersman-monitoring -o yaml'
USERS_TEST = """
import control
from steersman.controller import controller
from steersman.testing import simulated_cluster
from steersman.models import ConfigMap

@controller("idle", ConfigMap)
def idle(config_map, context):
    pass

def test_the_fixture(steersman_cluster):
    assert steersman_cluster.client.list("nodes")
    assert control.OWNER == "project"

def test_a_controller():
    with simulated_cluster(controllers=[idle]) as cluster:
        cluster.settle()
"""


@dataclass(frozen=True)
class Environment:
    path: Path

    @property
    def site(self) -> Path:
        (site,) = self.path.glob("lib/*/site-packages")
        return site

    def run(self, program: str, *arguments: str | Path, cwd: Path = Path("/")) -> str:
        return run(self.path / "bin" / program, *arguments, cwd=cwd)

    def install(self, source: str | Path) -> None:
        """Fail if pip searches an index for one of our names, even as a build dependency."""
        log = self.path / "pip.log"
        log.unlink(missing_ok=True)
        self.run("pip", "--log", log, "install", source)
        assert "versions of steer" not in log.read_text()
        assert "Collecting steer" not in log.read_text()

    def packages(self) -> set[str]:
        return {path.name for path in self.site.glob("steersman*") if path.suffix != ".dist-info"}

    def files(self) -> dict[str, tuple[int, str]]:
        """Return the mode and digest of each of our files, except bytecode and pip's notes about the source."""
        files = {}
        for top in (*self.site.glob("*steersman*"), *self.path.glob("bin/steer*")):
            for path in (top, *top.rglob("*")):
                if path.is_file() and path.suffix != ".pyc" and path.name not in ("RECORD", "direct_url.json"):
                    files[str(path)] = (path.stat().st_mode, hashlib.sha256(path.read_bytes()).hexdigest())
        return files


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A Git repository with the working tree's files, in a directory whose name .gitignore has too."""
    checkout = copy_checkout(tmp_path_factory.mktemp("checkout") / "target")
    run("git", "init", "--quiet", checkout)
    commit_all(checkout)
    return checkout


@pytest.fixture(scope="module")
def environment(tmp_path_factory: pytest.TempPathFactory) -> Environment:
    """It has other projects' modules with our directories' names, which Steersman must not import."""
    environment = Environment(tmp_path_factory.mktemp("environment"))
    run(sys.executable, "-m", "venv", environment.path)
    environment.run("pip", "--log", environment.path / "pip.log", "install", "pytest")
    assert "versions of pytest" in (environment.path / "pip.log").read_text(), "pip's log no longer lists its searches"
    for name in OTHER_PROJECTS:
        (environment.site / f"{name}.py").write_text("raise ImportError('this belongs to another project')")
    return environment


@pytest.fixture(scope="module")
def wheel(checkout: Path, environment: Environment, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("wheel")
    environment.run("pip", "wheel", "--no-deps", "--wheel-dir", directory, checkout)
    return next(directory.iterdir())


@pytest.fixture(scope="module")
def wheels_files(environment: Environment, wheel: Path) -> dict[str, tuple[int, str]]:
    environment.install(wheel)
    return environment.files()


@pytest.mark.usefixtures("wheels_files")
def test_the_wheel_has_every_entry_point(environment: Environment) -> None:
    environment.run("python", "-c", LOAD_ENTRY_POINTS)

    assert environment.packages() == FULL


@pytest.mark.usefixtures("wheels_files")
def test_the_wheel_has_the_files_for_monitoring(environment: Environment) -> None:
    manifests = environment.run(
        "steer", "test-cluster", "--", "sh", "-c", INSTALL_MONITORING, environment.path / "bin/steer"
    )

    assert "SteersmanPodNetworkBroken" in manifests
    assert "cluster.json" in manifests


@pytest.mark.usefixtures("wheels_files")
def test_the_wheel_starts_a_lab(environment: Environment, tmp_path: Path) -> None:
    assert "* installed" in guestbook_page(environment.path, tmp_path / "config.yaml", "--monitoring")


@pytest.mark.usefixtures("wheels_files")
def test_a_project_with_its_own_package_control_uses_test_clusters(environment: Environment, tmp_path: Path) -> None:
    (tmp_path / "control.py").write_text("OWNER = 'project'")
    (tmp_path / "test_project.py").write_text(USERS_TEST)

    assert "2 passed" in run(environment.path / "bin/pytest", cwd=tmp_path, PYTHONDONTWRITEBYTECODE="")
    assert not list(environment.site.glob("steersman*/**/*-pytest-*.pyc")), "pytest has rewritten our modules"


def test_uninstalling_leaves_no_package(environment: Environment, wheels_files: object) -> None:
    environment.run("pip", "uninstall", "--yes", "steersman")

    assert environment.packages() == set()


def test_the_source_archive_installs_the_wheels_files(
    environment: Environment, checkout: Path, wheels_files: object, tmp_path: Path
) -> None:
    run(sys.executable, "-m", "hatchling", "build", "--target", "sdist", "--directory", tmp_path, cwd=checkout)
    environment.run("pip", "uninstall", "--yes", "steersman")

    environment.install(next(tmp_path.iterdir()))

    assert environment.files() == wheels_files


def test_a_git_url_installs_the_wheels_files_and_starts_a_lab(
    environment: Environment, checkout: Path, wheels_files: object, tmp_path: Path
) -> None:
    environment.run("pip", "uninstall", "--yes", "steersman")

    environment.install(f"git+file://{checkout}")

    assert environment.files() == wheels_files
    assert "* installed" in guestbook_page(environment.path, tmp_path / "config.yaml")


@pytest.mark.parametrize(("project", "packages"), [("light", LIGHT), ("sdk", CLIENT), (".", FULL)])
def test_each_installation_replaces_another(
    environment: Environment, checkout: Path, project: str, packages: set[str]
) -> None:
    environment.install(checkout / project)

    assert environment.packages() == packages
    environment.run("steer", "version", "--client")
