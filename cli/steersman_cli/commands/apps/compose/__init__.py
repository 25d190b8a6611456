"""`compose`: run a Compose file on the cluster, with Docker Compose's commands."""

from __future__ import annotations

from pathlib import Path

import click

from steersman_cli.commands.apps.compose import execution, images, inspection, logs, starting, stopping, watch
from steersman_cli.commands.apps.compose.invocation import Invocation


@click.group(
    commands=[
        starting.up,
        starting.start,
        starting.restart,
        stopping.down,
        stopping.stop,
        watch.watch,
        images.build,
        images.pull,
        execution.exec_in,
        execution.run,
        execution.cp,
        logs.logs,
        inspection.ps,
        inspection.ls,
        inspection.port,
        inspection.config,
        inspection.convert,
    ]
)
@click.option(
    "-f",
    "--file",
    "files",
    type=click.Path(path_type=Path),
    multiple=True,
    help="Compose file. Can be repeated.  [default: compose.yaml]",
)
@click.option("-p", "--project-name", default="", help="Project name.  [default: the directory's name]")
@click.option("--profile", "profiles", multiple=True, help="Enable a profile. Can be repeated.")
@click.option(
    "--env-file",
    "env_files",
    type=click.Path(path_type=Path),
    multiple=True,
    help="File with variables to substitute in the Compose file.  [default: .env]",
)
@click.pass_context
def compose(
    ctx: click.Context,
    files: tuple[Path, ...],
    project_name: str,
    profiles: tuple[str, ...],
    env_files: tuple[Path, ...],
) -> None:
    """Run a Docker Compose project on the cluster.

    Each project gets its own namespace. In a lab, published ports are reachable on this machine.

    \b
    Examples:
      steer compose up --detach
      steer compose -f compose.prod.yaml -p shop ps
    """
    ctx.obj = Invocation(ctx.obj, files, project_name, profiles, env_files)
