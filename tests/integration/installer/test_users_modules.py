"""Steersman's packages and a user's modules do not hide each other."""

import os
import subprocess
import sys
from pathlib import Path

STEER = Path(sys.executable).with_name("steer")
PLUGIN = """
import click

@click.command()
@click.pass_context
def owner(context):
    assert context.parent.command.get_command(context.parent, "lab")
    import control
    click.echo(control.OWNER)
"""


def run_plugin(directory: Path) -> subprocess.CompletedProcess[str]:
    metadata = directory / "plugin-1.0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: plugin\nVersion: 1.0\n")
    (metadata / "entry_points.txt").write_text("[steersman.commands]\nowner = plugin:owner\n")
    environment = os.environ | {"PYTHONPATH": str(directory)}
    return subprocess.run([STEER, "owner"], env=environment, capture_output=True, text=True, check=False)


def test_a_plugin_gets_its_own_package_control_beside_the_lab_command(tmp_path: Path) -> None:
    (tmp_path / "control.py").write_text("OWNER = 'plug-in'")
    (tmp_path / "plugin.py").write_text(PLUGIN)

    done = run_plugin(tmp_path)

    assert done.stdout == "plug-in\n", done.stderr


def test_a_command_whose_module_has_moved_says_how_to_repair_the_installation(tmp_path: Path) -> None:
    done = run_plugin(tmp_path)

    assert (done.returncode, "run `scripts/setup`" in done.stderr) == (1, True), done.stderr


def test_a_child_process_imports_nothing_from_the_working_directory(tmp_path: Path) -> None:
    for name in ("grpc", "steersman_control", "types"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('imported from the working directory')")

    output = subprocess.check_output([STEER, "test-cluster", "--", STEER, "get", "nodes"], cwd=tmp_path, text=True)

    assert "node-1" in output
