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


def test_a_plugin_gets_its_own_package_control_beside_the_lab_command(tmp_path: Path) -> None:
    (tmp_path / "control.py").write_text("OWNER = 'plug-in'")
    (tmp_path / "plugin.py").write_text(PLUGIN)
    (tmp_path / "plugin-1.0.dist-info").mkdir()
    (tmp_path / "plugin-1.0.dist-info/METADATA").write_text("Name: plugin\nVersion: 1.0\n")
    (tmp_path / "plugin-1.0.dist-info/entry_points.txt").write_text("[steersman.commands]\nowner = plugin:owner\n")

    assert subprocess.check_output([STEER, "owner"], env=os.environ | {"PYTHONPATH": str(tmp_path)}) == b"plug-in\n"


def test_a_child_process_imports_nothing_from_the_working_directory(tmp_path: Path) -> None:
    for name in ("grpc", "steersman_control", "types"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('imported from the working directory')")

    output = subprocess.check_output([STEER, "test-cluster", "--", STEER, "get", "nodes"], cwd=tmp_path, text=True)

    assert "node-1" in output
