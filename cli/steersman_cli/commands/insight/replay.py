"""`replay`: rerun the decisions in a bug report with the servers' code (`steersman_control.simulation.replay`)."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from steersman._children import module_command
from steersman_cli.framework.output import json_option
from steersman_cli.framework.servers import require_servers


@click.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option("--decisions", is_flag=True, help="Print each decision as a line of JSON.")
@click.option(
    "--debug", "stop_at", type=int, default=0, metavar="REVISION", help="Stop in the Python debugger at this revision."
)
@json_option
def replay(file: Path, decisions: bool, stop_at: int, output: str) -> None:
    """Replay the controller and scheduler decisions recorded by `steer report`.

    \b
    Examples:
      steer replay steersman-report.gz
      steer replay steersman-report.gz --debug 812
    """
    if sys.platform != "linux":
        raise click.ClickException("replay runs the servers' code, which needs Linux: use WSL2 or a virtual machine")
    mode = "decisions" if decisions else output
    require_servers("steer replay")
    command = module_command("steersman_control.simulation.replay", str(file), mode, str(stop_at))
    # Sets of strings have a different order in each process, unless the hash seed is fixed.
    os.execve(command[0], command, {**os.environ, "PYTHONHASHSEED": "0"})  # noqa: S606
