"""`compose exec` and `compose cp`, which use running containers."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Any

import click

from steersman._causes import COMMAND_NOT_STARTED, has_cause
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.compose.conversion.containers import command_in
from steersman_cli.compose.releases import _transfer
from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_warnings
from steersman_cli.framework.terminal import run_stream
from steersman_common.text.terminal import printable

index_option = click.option(
    "--index", type=click.IntRange(1), help="Which container of a service with several replicas, counted from 1."
)
# The options that `exec` and `run` share.
process_options = option_group(
    click.option("-T", "--no-tty", "--no-TTY", "no_tty", is_flag=True, help="Do not allocate a TTY."),
    click.option(
        "-i", "--interactive/--no-interactive", default=True, help="Pass standard input on. This is the default."
    ),
    click.option(
        "-t", "--tty", is_flag=True, expose_value=False, help="Allocate a TTY. This is the default in a terminal."
    ),
    click.option("-e", "--env", multiple=True, metavar="NAME[=VALUE]", help="Set a variable. Can be repeated."),
    click.option("-w", "--workdir", default="", help="Working directory of the command."),
)


def variables_of(settings: Sequence[str]) -> dict[str, str | None]:
    """Parse NAME[=VALUE] settings. A bare name takes its value from this process's environment."""
    pairs = (setting.partition("=") for setting in settings)
    return {name: value if equals else os.environ.get(name) for name, equals, value in pairs}


def uses_terminal(flags: dict[str, Any]) -> bool:
    return flags["interactive"] and not flags["no_tty"] and sys.stdin.isatty() and sys.stdout.isatty()


@click.command("exec", context_settings={"allow_interspersed_args": False})
@process_options
@click.option("-u", "--user", metavar="USER[:GROUP]", default="", help="Run as this user name or ID.")
@index_option
@click.argument("service")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@Selection.passed
def exec_(selection: Selection, /, service: str, command: tuple[str, ...], **flags: Any) -> int:
    """Execute a command in a service's container.

    \b
    Examples:
      steer compose exec --user postgres db psql
      steer compose exec -T -e DEBUG=1 web cat /etc/hosts
    """
    words = command_in(command[1:] if command[0] == "--" else command, variables_of(flags["env"]), flags["workdir"])
    stdin, terminal = flags["interactive"], uses_terminal(flags)

    async def work(client: AsyncClient) -> int:
        pod = (await selection.running(client, service, flags["index"]))[0].pod
        start = pb.ExecStart(
            namespace=pod.namespace,
            pod=pod.name,
            container=pod.spec.containers[0].name,
            command=() if flags["user"] else words,
            user=flags["user"],
            user_command=words if flags["user"] else (),
            stdin=stdin,
            stdout=True,
            stderr=not terminal,
            tty=terminal,
            await_input_end=stdin and not terminal,
        )
        try:
            return await run_stream(await client.exec(start), stdin=stdin, terminal=terminal)
        except ApiError as error:
            # Serves 0.9.0: its members and agents do not read `user_command`.
            if flags["user"] and "you must specify at least one command" in error.message:
                raise click.ClickException(
                    f"nothing was run: --user needs Steersman 0.10 on the control hosts and on node {pod.spec.node_name}"
                ) from None
            if not has_cause(error, COMMAND_NOT_STARTED):
                raise
            click.echo(printable(error.message), err=True)
            return 127 if re.search("not found|no such file", error.message) else 126  # as shells and Docker do

    return selection.run(work)


@click.command()
@click.option("-a", "--archive", is_flag=True, help="Keep the owners of files that are copied into a container.")
@index_option
@format_option
@click.argument("source")
@click.argument("target")
@Selection.passed
def cp(selection: Selection, source: str, target: str, archive: bool, index: int | None, output: str) -> None:
    """Copy files between this machine and a service's containers.

    A path in a container is written SERVICE:PATH. A SOURCE that ends in `/.` stands for a directory's contents. The
    image must contain `tar`.

    \b
    Examples:
      steer compose cp site web:/srv
      steer compose cp db:/tmp/dump.sql .
    """
    remote = [match for text in (source, target) if (match := re.fullmatch(r"(\w[\w.-]*):(?!\\)(.+)", text))]
    if len(remote) != 1 or "-" in (source, target):
        raise click.UsageError("one of SOURCE and TARGET must be SERVICE:PATH, and the other a path on this machine")
    service, path = remote[0][1], str(PurePosixPath("/", remote[0][2]))
    contents = source.endswith(("/.", "\\.")) or source == "."

    async def work(client: AsyncClient) -> list[str]:
        pods = [container.pod.name for container in await selection.running(client, service, index)]
        if remote[0].string == source:
            skipped = await _transfer.copy_out(client, pods[0], path, Path(target), contents=contents)
            print_warnings(f"skipping {name}: only regular files and directories are copied out" for name in skipped)
            return pods[:1]
        for pod in pods:
            await _transfer.copy_in(client, pod, Path(source), path, contents=contents, owners=archive)
        return pods

    pods = selection.run(work)
    if output in DATA_FORMATS:
        print_data(output, {"containers": pods})
