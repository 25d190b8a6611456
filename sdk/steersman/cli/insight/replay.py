"""`replay`: the decisions of a bug report, made again by the servers' code (`control.simulation.replay`)."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from steersman.cli.common.output import format_option


@click.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option("--decisions", is_flag=True, help="Print each decision, a line of JSON.")
@click.option("--debug", "stop_at", type=int, default=0, metavar="REVISION", help="Stop in Python's debugger there.")
@format_option
def replay(file: Path, decisions: bool, stop_at: int, output: str) -> None:
    """Make the decisions of a bug report again, as `steer report` wrote it."""
    if sys.platform != "linux":
        raise click.ClickException("replay runs the servers' code, which needs Linux: use WSL2 or a virtual machine")
    try:
        import steersman_servers  # noqa: PLC0415 - who has the client alone lacks it
    except ImportError:
        raise click.ClickException("this needs Steersman's servers: pip install steersman") from None
    mode = "decisions" if decisions else output
    command = steersman_servers.command("replay", str(file), mode, str(stop_at))
    # Sets of strings have a different order in each process, unless the hash seed is fixed.
    os.execve(command[0], command, {**os.environ, "PYTHONHASHSEED": "0"})  # noqa: S606
