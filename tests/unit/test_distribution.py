"""The contents of the three wheels: the full installation, the light one and the client.

All three are the distribution `steersman` (ADR 017). tests/installation installs them, and starts a lab.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tomllib
from email.message import Message
from email.parser import Parser
from pathlib import Path
from pkgutil import resolve_name
from zipfile import ZipFile

import click
import pytest

ROOT = Path(__file__).resolve().parents[2]
REAL_NODES = {f"steersman_{name}" for name in ("installer", "lab", "monitoring", "net", "node", "root.pth")}
# Caches and generated files. Without them, the build must generate these files itself.
NOT_COPIED = (
    ".*",
    "__pycache__",
    "build",
    "dashboards",
    "core_v1.py",
    "gateway_v1.py",
    "_index.pyi",
)


def packed_by_vagrant() -> list[str]:
    """The files and directories of the checkout from which `vagrant up` builds the release."""
    return (ROOT / "scripts/vagrant/sources.txt").read_text().split()


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> dict[str, ZipFile]:
    """Build the wheels from a copy, because a build rewrites generated files that other tests are reading.

    The copy has only what Vagrant's machines get, so the build fails here if a source is not packed for them.
    """
    copy = tmp_path_factory.mktemp("build") / "source"
    copy.mkdir()
    for name in packed_by_vagrant():
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns(*NOT_COPIED))
        else:
            shutil.copy(ROOT / name, copy)
    built = {}
    for name, directory in {"full": copy, "light": copy / "light", "client": copy / "sdk"}.items():
        out = copy.parent / name
        argv = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(out)]
        subprocess.run(argv, cwd=directory, check=True, capture_output=True)
        built[name] = ZipFile(next(out.iterdir()))
    return built


def metadata(wheel: ZipFile) -> Message:
    (file,) = (name for name in wheel.namelist() if name.endswith(".dist-info/METADATA"))
    return Parser().parsestr(wheel.read(file).decode())


def requirements(wheel: ZipFile) -> set[str]:
    return set(metadata(wheel).get_all("Requires-Dist", []))


def test_wheels_install_only_top_level_names_that_contain_steersman(wheels: dict[str, ZipFile]) -> None:
    top_level_names = {
        name: {file.split("/")[0] for file in wheel.namelist() if ".dist-info/" not in file}
        for name, wheel in wheels.items()
    }
    client = {"pytest_steersman", "steersman", "steersman_cli", "steersman_common", "steersman_storage"}
    light = client | {"steersman_control"}
    assert top_level_names == {"full": light | REAL_NODES, "light": light, "client": client}


def test_all_wheels_have_the_same_licence_and_notice(wheels: dict[str, ZipFile]) -> None:
    for wheel in wheels.values():
        texts = {Path(name).name: wheel.read(name) for name in wheel.namelist() if ".dist-info/licenses/" in name}
        assert texts == {name: (ROOT / name).read_bytes() for name in ("LICENSE", "NOTICE")}


def test_all_wheels_have_the_pytest_plugin(wheels: dict[str, ZipFile]) -> None:
    for wheel in wheels.values():
        (file,) = (name for name in wheel.namelist() if name.endswith(".dist-info/entry_points.txt"))
        assert "[pytest11]\nsteersman = pytest_steersman\n" in wheel.read(file).decode()


def test_a_program_may_import_our_packages_before_it_starts_pytest(wheels: dict[str, ZipFile]) -> None:
    """pytest warns about each imported package of a plug-in's distribution, unless its docstring opts out."""
    wheel = wheels["full"]
    packages = [name for name in wheel.namelist() if name.endswith("/__init__.py") and name.count("/") == 1]
    assert [name for name in packages if b"PYTEST_DONT_REWRITE" not in wheel.read(name)] == [
        "pytest_steersman/__init__.py"
    ]


def test_no_wheel_depends_on_another_package_of_ours(wheels: dict[str, ZipFile]) -> None:
    required = set.union(*map(requirements, wheels.values()))
    for project in (ROOT, ROOT / "light", ROOT / "sdk"):
        required |= set(tomllib.loads((project / "pyproject.toml").read_text())["build-system"]["requires"])
    assert any(requirement.startswith("click>=") for requirement in required)
    assert [name for name in required if name.startswith("steer")] == []


def test_wheels_have_the_same_name_and_different_versions(wheels: dict[str, ZipFile]) -> None:
    """pip then replaces one installation with the other."""
    full, client = (metadata(wheels[name]) for name in ("full", "client"))
    assert full["Name"] == client["Name"] == "steersman"
    assert client["Version"] == f"{full['Version']}+client"
    assert metadata(wheels["light"])["Version"] == f"{full['Version']}+light"


def test_the_client_needs_only_some_of_the_dependencies(wheels: dict[str, ZipFile]) -> None:
    assert requirements(wheels["client"]) < requirements(wheels["full"])


def test_the_light_wheel_lacks_only_the_packages_for_real_nodes(wheels: dict[str, ZipFile]) -> None:
    full, light = ({name for name in wheels[key].namelist() if ".dist-info/" not in name} for key in ("full", "light"))
    unused = r"steersman_control/(store/etcd/.*|ui/vendor/xterm\.js|.*\.pyi)"
    different = (name for name in full ^ light if not re.fullmatch(unused, name))

    assert {name.partition("/")[0] for name in different} == REAL_NODES


def test_the_full_wheel_has_the_generated_files_and_the_data(wheels: dict[str, ZipFile]) -> None:
    files = set(wheels["full"].namelist())
    generated = {"steersman/v1/objects_pb2.py", "steersman_control/registry/schemas.json.gz"}
    data = {
        "steersman_control/ui/index.html",
        "steersman_lab/examples/guestbook/store.yaml",
        "steersman_monitoring/grafana/dashboards/cluster.json",
        "steersman_monitoring/prometheus/access.yaml",
    }
    assert generated | data <= files


def test_an_installed_wheel_has_all_that_a_release_for_hosts_needs(wheels, tmp_path) -> None:
    wheels["full"].extractall(tmp_path / "site")
    script = (
        "import pathlib; from steersman_installer import packing; "
        "packing._installed_dependencies = list; "  # copying them takes seconds
        "packing.assemble(pathlib.Path('../release'), packing.running_release())"
    )
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path / "site", check=True)
    (site,) = tmp_path.glob("release/lib/*/site-packages")
    needed = (name for name in wheels["full"].namelist() if name.startswith("steersman") and "RECORD" not in name)
    assert [name for name in needed if not (site / name).exists()] == []


def test_all_wheels_have_the_models_and_the_proto_files(wheels: dict[str, ZipFile]) -> None:
    expected = {
        "steersman/models/core_v1.py",
        "steersman/models/gateway_v1.py",
        "steersman/models/_index.pyi",
        "steersman/proto/steersman/v1/objects.proto",
    }
    for wheel in wheels.values():
        assert expected <= set(wheel.namelist())


def test_every_entry_point_can_be_imported() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    (machine_checks,) = map(resolve_name, project["entry-points"].pop("steersman.doctor").values())
    assert callable(machine_checks.check_machine)
    assert callable(resolve_name(project["entry-points"].pop("steersman.installer")["recover"]))
    assert resolve_name(project["entry-points"].pop("pytest11")["steersman"]).steersman_cluster
    points = [*project["scripts"].values(), *(p for group in project["entry-points"].values() for p in group.values())]
    commands = [resolve_name(point) for point in points if not point.startswith("steersman_cli.")]
    assert len(commands) == len(points) - 1  # `steer` itself is a function
    assert all(isinstance(command, click.Command) for command in commands)


def test_server_commands_in_the_client_wheel_ask_for_the_full_installation(wheels, tmp_path) -> None:
    wheels["client"].extractall(tmp_path)

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        # Only the wheel's metadata counts, and -S hides the checkout.
        script = (
            "import importlib.metadata as m, runpy; "
            "m.distributions = lambda: m.Distribution.discover(path=['.']); "
            "runpy.run_module('steersman_cli', run_name='__main__', alter_sys=True)"
        )
        environment = {"PYTHONPATH": str(Path(click.__file__).parents[1]), "HOME": str(tmp_path)}
        argv = [sys.executable, "-S", "-c", script, *words]
        return subprocess.run(argv, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert "port-forward" in run("--help").stdout
    for words in ("lab status", "cluster list", "ingress check"):
        result = run(*words.split())
        assert result.returncode == 1
        assert "needs the full installation" in result.stderr


def test_server_commands_of_each_group_match_its_entry_points() -> None:
    points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]
    for group in map(resolve_name, ("steersman_cli.main:steer", "steersman_cli.commands.admin.cluster:cluster")):
        assert set(group.server_commands) == set(points[group.extensions])
