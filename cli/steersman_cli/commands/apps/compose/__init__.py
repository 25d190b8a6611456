"""`compose`: run a Compose file on the cluster, with Docker Compose's commands."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from steersman_cli.commands.apps.compose.options import Options
from steersman_cli.framework.groups import LazyGroup

# command -> its module
COMMANDS: Final = {
    "build": "images",
    "config": "printing",
    "convert": "manifests",
    "cp": "execution",
    "down": "stopping",
    "exec": "execution",
    "images": "usedimages",
    "kill": "killing",
    "logs": "logs",
    "ls": "inspection",
    "port": "inspection",
    "ps": "inspection",
    "pull": "images",
    "releases": "history",
    "restart": "starting",
    "rm": "killing",
    "rollback": "rollback",
    "run": "oneoff",
    "start": "starting",
    "stats": "stats",
    "stop": "stopping",
    "up": "starting",
    "version": "version",
    "watch": "watch",
}
# A command of Docker Compose that we lack -> what to use. The project's namespace has the project's name.
SUBSTITUTES: Final = {
    "attach": "`steer attach -n PROJECT deployment/SERVICE`",
    "create": "`steer compose up --detach`, which also starts the services",
    "events": "`steer events -n PROJECT`",
    "pause": "`steer compose stop`",
    "push": "`steer compose build`, which stores the images in the cluster",
    "scale": "`steer compose up --detach --scale SERVICE=NUMBER`",
    "top": "`steer compose exec SERVICE ps`",
    "unpause": "`steer compose start`",
    "volumes": "`steer get pvc -n PROJECT`",
    "wait": "`steer compose up --exit-code-from SERVICE`",
}


class _Compose(LazyGroup):
    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        if args[0] in SUBSTITUTES and not ctx.resilient_parsing:
            raise click.UsageError(f"`compose {args[0]}` is not supported: use {SUBSTITUTES[args[0]]}", ctx)
        return super().resolve_command(ctx, args)


@click.group(cls=_Compose, modules={command: f"apps.compose.{module}" for command, module in COMMANDS.items()})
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
    ctx.obj = Options(ctx.obj, files, project_name, profiles, env_files)
