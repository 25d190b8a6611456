"""The light installation, made by pip from a Git URL. The URL has only committed changes."""

import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.check.machine import ROOT
from tests.installation.trial import run
from tests.support.envtest import ControlPlane, create
from tests.support.patience import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]

MAX_MB = 210
UV = Path(sys.executable).with_name("uv")
NEIGHBOURS = ("dagster", "kfp")
WIDGETS = {
    "group": "example.com",
    "scope": "Cluster",
    "names": {"plural": "widgets", "kind": "Widget"},
    "versions": [
        {
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {
                "openAPIV3Schema": {
                    "type": "object",
                    "properties": {"size": {"type": "integer"}},
                    "x-kubernetes-validations": [{"rule": "self.size < 10", "message": "too large"}],
                }
            },
        }
    ],
}


@pytest.fixture(scope="module")
def environment(tmp_path_factory: pytest.TempPathFactory) -> Path:
    environment = tmp_path_factory.mktemp("light") / "environment"
    run(sys.executable, "-m", "venv", environment)
    log = environment.with_name("pip.log")
    run(environment / "bin/pip", "--log", log, "install", f"git+file://{ROOT}#subdirectory=light")
    assert "versions of click" in log.read_text()
    assert "versions of steer" not in log.read_text(), "pip searched an index for our own name"
    return environment


def test_the_environment_is_small(environment: Path) -> None:
    assert int(run("du", "-sm", environment).split()[0]) <= MAX_MB


def test_the_command_starts_a_cluster(environment: Path) -> None:
    steer = environment / "bin/steer"

    assert "node-1" in run(steer, "test-cluster", "--", steer, "get", "nodes")


@pytest.fixture(scope="module")
def envtest(environment: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    """The API server of `steer envtest`, on a host without time zones."""
    directory = tmp_path_factory.mktemp("envtest")
    run(environment / "bin/steer", "envtest", directory / "assets")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONTZPATH", "")
        with ControlPlane(directory / "assets", directory).running() as client:
            yield client


def test_custom_resources_are_validated(envtest: httpx.Client) -> None:
    path = "/apis/example.com/v1/widgets"
    kind = {"apiVersion": "example.com/v1", "kind": "Widget"}
    create(envtest, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "widgets.example.com", spec=WIDGETS)
    wait_until(lambda: envtest.get(path).is_success)
    create(envtest, path, "valid", size=1, **kind)

    for size, problem in ((10, "too large"), ("one", "must be of type integer")):
        response = envtest.post(path, json={"metadata": {"name": "invalid"}, "size": size, **kind})
        assert (response.status_code, problem in response.text) == (422, True), response.text


@pytest.mark.parametrize(("zone", "status"), [("US/Eastern", 201), ("UTC", 201), ("US", 422), ("US/Nowhere", 422)])
def test_time_zones_do_not_depend_on_the_host(envtest: httpx.Client, zone: str, status: int) -> None:
    pod = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "busybox"}]}
    spec = {"schedule": "@daily", "timeZone": zone, "jobTemplate": {"spec": {"template": {"spec": pod}}}}
    cron_job = {"metadata": {"generateName": "daily-"}, "spec": spec}

    response = envtest.post("/apis/batch/v1/namespaces/default/cronjobs", json=cron_job)

    assert response.status_code == status, response.text


def test_every_command_can_be_loaded(environment: Path) -> None:
    script = (
        "import importlib, pkgutil, steersman_cli.commands as commands\n"
        "for module in pkgutil.walk_packages(commands.__path__, 'steersman_cli.commands.'):\n"
        "    importlib.import_module(module.name)\n"
    )
    run(environment / "bin/python", "-c", script)


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("lab status", "pip install ."),
        ("cluster snapshot save backup.snap", "pip install rich"),
    ],
)
def test_a_command_says_what_to_install(environment: Path, tmp_path: Path, words: str, advice: str) -> None:
    command = [environment / "bin/steer", *words.split()]

    result = subprocess.run(command, cwd=tmp_path, env={"HOME": tmp_path}, capture_output=True, text=True, check=False)

    assert (result.returncode, f"`{advice}`" in result.stderr) == (1, True), result.stderr


def test_only_google_re2_lacks_a_wheel_for_alpine(tmp_path: Path) -> None:
    """The installation guide says so."""
    dependencies = tomllib.loads((ROOT / "light/pyproject.toml").read_text())["project"]["dependencies"]
    others = tmp_path / "requirements.in"
    others.write_text("\n".join(name for name in dependencies if not name.startswith("google-re2")))
    platform = ("--python-version=3.12", "--python-platform=x86_64-unknown-linux-musl")

    assert "grpcio==" in run(UV, "pip", "compile", "--only-binary=:all:", *platform, others)


@pytest.mark.parametrize("project", [".", "light", "sdk"])
def test_an_installation_does_not_downgrade_dagster_or_kfp(project: str, tmp_path: Path) -> None:
    def versions(*more: Path) -> list[str]:
        lines = run(UV, "pip", "compile", "--quiet", "--python-version=3.12", neighbours, *more).splitlines()
        return [line for line in lines if line.partition("==")[0] in NEIGHBOURS]

    neighbours = tmp_path / "requirements.in"
    neighbours.write_text("\n".join(NEIGHBOURS))
    alone = versions()

    assert len(alone) == len(NEIGHBOURS)
    assert versions(ROOT / project / "pyproject.toml") == alone
