"""`attach`: connect to the streams of a container's main process."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.transport import Duplex
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.containers.logs import show_log
from steersman_cli.commands.containers.podcontainers import container_of, pod_target, pod_timeout_option, pods_of
from steersman_cli.framework.options import container_option, option_group
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session
from steersman_cli.framework.terminal import run_stream
from steersman_common.text.shell import shell_command

new_container_options = option_group(
    click.option(
        "--env",
        multiple=True,
        metavar="NAME=VALUE",
        help="Environment variable to set in the container. Can be repeated.",
    ),
    click.option("--image-pull-policy", default="", help="Image pull policy: Always, IfNotPresent or Never."),
    click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container."),
    click.option("-t", "--tty", is_flag=True, help="Allocate a TTY for the container."),
    click.option(
        "--attach/--no-attach",
        default=None,
        help="Wait for the container to start, and attach to it.  [default: on with -i]",
    ),
    click.option("-q", "--quiet", is_flag=True, help="Print only the container's output."),
)


@click.command()
@click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", "terminal", is_flag=True, help="Allocate a TTY for the container.")
@click.option("-it", "-ti", "both", is_flag=True, hidden=True)
@container_option
@pod_timeout_option
@click.option("-q", "--quiet", is_flag=True, help="Print only the container's output.")
@click.argument("what", nargs=-1, required=True, metavar="POD | TYPE/NAME")
@click.pass_obj
def attach(
    session: Session,
    what: tuple[str, ...],
    stdin: bool,
    terminal: bool,
    both: bool,
    container: str,
    quiet: bool,
    pod_running_timeout: float,
) -> None:
    """Attach to a running container.

    \b
    Examples:
      steer attach web-1
      steer attach -it web-1 -c shell
    """

    async def work(client: AsyncClient) -> None:
        target, name = await pod_target(session, client, what)
        pod = (await pods_of(session, client, target, name, pod_running_timeout))[0]
        if pod.finished:
            raise click.ClickException(
                f"cannot attach a container in a completed pod; current phase is {pod.status.phase}"
            )
        container_name = container_of(pod, container)
        await attach_to(client, pod, container_name, stdin=stdin or both, terminal=terminal or both, quiet=quiet)

    session.run(work)


class OutputCutError(click.ClickException):
    """The stream failed, so output may be missing."""

    def __init__(self, pod: Pod, cause: ApiError) -> None:
        state = shell_command("steer get pod -n {} {}", pod.namespace, pod.name)
        super().__init__(
            f"the output of {pod.name} is incomplete: {cause.message}. "
            f"Before you repeat the command, check with `{state}` whether it is still running"
        )


@dataclass(slots=True)
class _Attachment:
    """A stream that notes whether any output has arrived."""

    duplex: Duplex
    has_output: bool = False

    async def send(self, frame: Any) -> None:
        await self.duplex.send(frame)

    async def receive(self) -> Any:
        frame = await self.duplex.receive()
        self.has_output |= frame is not None and bool(frame.stdout or frame.stderr)
        return frame

    def cancel(self) -> None:
        self.duplex.cancel()


async def attach_to(
    client: AsyncClient, pod: Pod, container: str, *, stdin: bool, terminal: bool, quiet: bool, from_start: bool = False
) -> None:
    """Relay the streams of a container until its output ends.

    Raises:
        ApiError: the stream failed before any output.
        OutputCutError: the stream failed later.
    """
    containers = (*pod.spec.containers, *pod.spec.init_containers, *pod.spec.ephemeral_containers)
    spec = next((candidate for candidate in containers if candidate.name == container), None)
    if terminal and spec is not None and not spec.tty:
        terminal = False
        if not quiet:
            click.echo(f"Error: Unable to use a TTY - container {container} did not allocate one", err=True)
    start = pb.AttachStart(
        namespace=pod.namespace,
        pod=pod.name,
        container=container,
        stdin=stdin,
        stdout=True,
        stderr=not terminal,
        tty=terminal,
        from_start=from_start,
        await_input_end=stdin and not terminal,
    )
    if stdin and terminal and not (quiet or from_start):
        click.echo("If you don't see a command prompt, try pressing enter.", err=True)
    attachment = _Attachment(await client.attach(start))
    try:
        await run_stream(attachment, stdin=stdin, terminal=terminal)
    except ApiError as error:
        if attachment.has_output:
            raise OutputCutError(pod, error) from error
        raise


async def follow(client: AsyncClient, pod: Pod, container: str, *, stdin: bool, terminal: bool, quiet: bool) -> None:
    """Relay the streams of a newly started container until its output ends; if it has already ended, show its log."""
    try:
        await attach_to(client, pod, container, stdin=stdin, terminal=terminal, quiet=quiet)
    except ApiError as error:
        if not quiet:
            print_line(f"warning: couldn't attach to pod/{pod.name}, falling back to streaming logs: {error}", err=True)
        await show_log(client, pod, container)
