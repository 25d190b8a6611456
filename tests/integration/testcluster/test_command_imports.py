"""Counts the modules that `steer` imports, because they decide how long a short command takes.

The counts leave out what the interpreter loads by itself. If a test fails, `python -X importtime .venv/bin/steer …` shows
who imports a module. Raise a limit only if `bench/run commands` still meets its goals.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.testing import local_cluster
from tests.support.testclusters import named

PROGRAM = """
import atexit, sys
before, report = set(sys.modules), sys.argv.pop(1)

def write_report():
    with open(report, "w") as file:
        print(*(name for name in sys.modules.keys() - before if getattr(sys.modules[name], "__spec__", None)), file=file)

atexit.register(write_report)
sys.argv[0] = "steer"
from steersman_cli.__main__ import main
main()
"""
SLOW_LIBRARIES = {"asyncio", "google.protobuf", "grpc", "importlib.metadata", "msgspec", "yaml"}
UNUSED_BY_READS = {"steersman.client", "steersman.models", "steersman.selectors", "steersman.types.apps"}


def imports_of(line: str, directory: Path, **variables: str) -> set[str]:
    report = directory / "modules"
    command = [sys.executable, "-c", PROGRAM, report]
    done = subprocess.run([*command, *line.split()], env=os.environ | variables, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return set(report.read_text().split())


def check_counts(modules: set[str], *, own_limit: int, total_limit: int) -> None:
    own = sorted(name for name in modules if name.startswith("steersman"))
    assert len(own) <= own_limit, own
    assert len(modules) <= total_limit, sorted(modules)


@pytest.fixture(scope="module")
def kubeconfig() -> Iterator[Path]:
    with local_cluster() as cluster:
        cluster.client.create(named("Pod", "web", spec={"containers": [{"name": "web", "image": "web"}]}))
        cluster.client.wait("pods", "web", "Ready", timeout=60)
        yield cluster.kubeconfig


@pytest.mark.parametrize("line", ["--help", "cluster init --help", "completion bash"])
def test_help_imports_no_command(line: str, tmp_path: Path) -> None:
    modules = imports_of(line, tmp_path)

    assert not modules & SLOW_LIBRARIES
    check_counts(modules, own_limit=18, total_limit=125)


@pytest.mark.parametrize("typed", ["steer lab u", "steer get --"])
def test_completion_of_commands_and_flags_imports_no_command(typed: str, tmp_path: Path) -> None:
    position = str(typed.count(" "))
    modules = imports_of("", tmp_path, _STEER_COMPLETE="bash_complete", COMP_WORDS=typed, COMP_CWORD=position)

    assert not modules & SLOW_LIBRARIES
    check_counts(modules, own_limit=18, total_limit=125)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("line", "own_limit"), [("get pods", 63), ("describe pod web", 74), ("logs web", 68)])
def test_reading_commands_import_only_the_reading_part_of_the_client(
    line: str, own_limit: int, kubeconfig: Path, tmp_path: Path
) -> None:
    modules = imports_of(f"--kubeconfig {kubeconfig} {line}", tmp_path)

    assert not modules & UNUSED_BY_READS
    check_counts(modules, own_limit=own_limit, total_limit=own_limit + 258)


def test_compose_ps_imports_neither_the_loader_nor_the_conversion(kubeconfig: Path, tmp_path: Path) -> None:
    modules = imports_of(f"--kubeconfig {kubeconfig} compose -p shop ps", tmp_path)

    assert not modules & {"steersman.client", "steersman_cli.compose.loading.project"}
    check_counts(modules, own_limit=103, total_limit=103 + 275)


def test_compose_logs_does_without_the_conversion(kubeconfig: Path, tmp_path: Path) -> None:
    modules = imports_of(f"--kubeconfig {kubeconfig} compose -p shop logs", tmp_path)

    assert not modules & {"steersman_cli.compose.conversion.convert", "steersman_cli.compose.releases.running"}


@pytest.fixture
def compose_file(tmp_path: Path) -> Path:
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: web}}")
    return file


@pytest.mark.parametrize("command", ["version", "config"])
def test_compose_commands_without_a_cluster_import_no_views(command: str, compose_file: Path, tmp_path: Path) -> None:
    modules = imports_of(f"compose -f {compose_file} -p shop {command}", tmp_path)

    assert not modules & {"steersman.types.core", "steersman_cli.compose.conversion", "steersman_cli.compose.releases"}


@pytest.mark.skipif(sys.version_info < (3, 15), reason="needs lazy imports")
def test_compose_rm_imports_neither_the_conversion_nor_the_registry(
    kubeconfig: Path, compose_file: Path, tmp_path: Path
) -> None:
    modules = imports_of(f"--kubeconfig {kubeconfig} compose -f {compose_file} -p shop rm --force", tmp_path)

    assert not modules & {"steersman_cli.compose.conversion.notes", "http.client"}


def test_the_garbage_collector_leaves_the_imports_of_a_command_alone() -> None:
    program = """
import gc, click
from steersman_cli.framework.groups import LazyGroup
group = LazyGroup(modules={"up": "apps.compose.starting"})
collections = []
gc.callbacks.append(lambda phase, _: collections.append(phase))
assert group.get_command(click.Context(group), "up") and gc.isenabled()
print(len(collections))
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "0\n"


def test_image_list_imports_no_builder(kubeconfig: Path, tmp_path: Path) -> None:
    modules = imports_of(f"--kubeconfig {kubeconfig} image list", tmp_path)

    assert not modules & {"steersman_cli.images.buildah", "steersman_cli.images.dockerfile"}
