"""`compose exec`, `compose run` and `compose cp`."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Any, Final

import click

from steersman._causes import COMMAND_NOT_STARTED, has_cause
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.apps.compose import imagevolumes
from steersman_cli.commands.apps.compose.images import build_services
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option, index_option, say
from steersman_cli.commands.containers import fromstart
from steersman_cli.compose.conversion.containers import command_in
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _oneoff, _transfer
from steersman_cli.compose.releases.running import START_TIMEOUT_S, UpOptions
from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_outcome, print_warnings
from steersman_cli.framework.terminal import run_stream
from steersman_common.text.terminal import printable

_VOLUME: Final = re.compile(r"(?:(?P<source>(?:[A-Za-z]:[\\/])?[^:]+):)?(?P<target>/[^:]*)(?::(?P<mode>[\w,]+))?")
_PORT: Final = re.compile(
    r"(?:(?:(?P<host_ip>[\d.]+):)?(?P<published>\d+):)?(?P<target>\d+)(?:/(?P<protocol>tcp|udp))?"
)


# The options that `exec` and `run` share.
_process_options = option_group(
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


def _environment(settings: Sequence[str]) -> dict[str, str | None]:
    """Parse NAME[=VALUE] settings. A bare name takes its value from this process's environment."""
    pairs = (setting.partition("=") for setting in settings)
    return {name: value if equals else os.environ.get(name) for name, equals, value in pairs}


def _uses_terminal(flags: dict[str, Any]) -> bool:
    return flags["interactive"] and not flags["no_tty"] and sys.stdin.isatty() and sys.stdout.isatty()


@click.command("exec", context_settings={"allow_interspersed_args": False})
@_process_options
@click.option("-u", "--user", metavar="USER[:GROUP]", default="", help="Run as this user name or ID.")
@index_option
@click.argument("service")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.pass_obj
def exec_(invocation: Invocation, /, service: str, command: tuple[str, ...], **flags: Any) -> int:
    """Execute a command in a service's container.

    \b
    Examples:
      steer compose exec --user postgres db psql
      steer compose exec -T -e DEBUG=1 web cat /etc/hosts
    """
    words = command_in(command[1:] if command[0] == "--" else command, _environment(flags["env"]), flags["workdir"])
    stdin, terminal = flags["interactive"], _uses_terminal(flags)

    async def work(client: AsyncClient) -> int:
        pod = (await invocation.running(client, service, flags["index"]))[0].pod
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

    return invocation.run(work)


@click.command(context_settings={"allow_interspersed_args": False})
@_process_options
@click.option("--rm", is_flag=True, help="Remove the container when it exits.")
@click.option("-d", "--detach", is_flag=True, help="Run in the background, and print the pod's name.")
@click.option("--name", default="", help="Name of the pod.")
@click.option("-u", "--user", help="Run as this user name or ID.")
@click.option("--entrypoint", help="Replace the image's entrypoint. An empty value removes it.")
@click.option(
    "-v",
    "--volume",
    multiple=True,
    metavar="SOURCE:TARGET[:ro]",
    help="Mount a path or a named volume. Can be repeated.",
)
@click.option("-p", "--publish", multiple=True, metavar="PORT:CONTAINER_PORT", help="Publish a port. Can be repeated.")
@click.option("-P", "--service-ports", is_flag=True, help="Publish the service's ports.")
@click.option("--no-deps", is_flag=True, help="Do not start the service's dependencies.")
@click.option("--build", is_flag=True, help="Rebuild images, and run the file's image instead of the released one.")
@click.option("--remove-orphans", is_flag=True, help="Remove services that are no longer in the Compose file.")
@allow_unsupported_option
@format_option
@click.argument("service")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_obj
def run(invocation: Invocation, /, service: str, command: tuple[str, ...], **flags: Any) -> int:
    """Run a command in a new container of a service, and exit with the command's exit code.

    The service's dependencies are started first. The container gets the image of the current release, if there is one.

    \b
    Examples:
      steer compose run --rm web python manage.py migrate
      steer compose run --rm --no-deps --entrypoint sh web
    """
    if flags["rm"] and flags["detach"]:
        raise click.UsageError("--rm and --detach cannot be used together: `steer compose down` removes the container")
    invocation.select([service])
    selected = [service] if flags["no_deps"] else invocation.project.with_dependencies([service])
    terminal = _uses_terminal(flags) and not flags["detach"]
    overrides = _overrides(invocation.project.services[service], command, flags) | {"tty": terminal}
    project = _oneoff.with_overrides(invocation.project, service, overrides)
    invocation.converted(project, selected)  # refuses the file before any build
    local = invocation.is_local
    options = UpOptions(
        wait=False, no_deps=flags["no_deps"], remove_orphans=flags["remove_orphans"], only_dependencies=True
    )

    async def work(client: AsyncClient, conversion: Conversion) -> int:
        runner = invocation.runner(client)
        await runner.up(conversion, project, [service], START_TIMEOUT_S, options)
        await runner.check_mounts(conversion, service)
        stdin = flags["interactive"] and not flags["detach"]
        pod = _oneoff.pod_of(conversion, service, name=flags["name"], stdin=stdin)
        if not flags["build"]:
            await _oneoff.use_released_image(client, project.name, pod, say)
        if not flags["detach"]:
            fromstart.delay_start(pod)
        name = await _oneoff.create(client, conversion, service, pod, local=local)
        try:
            await invocation.unlock()
            if flags["detach"]:
                await _oneoff.wait(client, conversion.namespace, name, lambda each: each.state in ("running", "exited"))
                print_outcome(flags["output"], {"name": name}, name)
                return 0
            ready = await _oneoff.wait(client, conversion.namespace, name, lambda each: fromstart.is_ready(each.pod))
            await fromstart.relay(client, ready.pod, stdin=stdin, terminal=terminal, quiet=True)
            exited = await _oneoff.wait(client, conversion.namespace, name, lambda each: each.state == "exited")
            return exited.exit_code or 0
        except asyncio.CancelledError:  # Ctrl-C, which Docker passes on to the container
            flags["rm"] = True
            raise
        finally:
            if flags["rm"]:
                await invocation.remover(client).delete("pods", name, wait=True)

    with invocation.locked("run", create_namespace=True):
        build_services(invocation, selected, rebuild=flags["build"])
        converted = imagevolumes.converted(invocation, project, selected, one_off=service)
        return invocation.run(lambda client: work(client, converted))


def _overrides(service: dict[str, Any], command: Sequence[str], flags: dict[str, Any]) -> dict[str, Any]:
    """The keys of a service that the flags of `run` replace."""
    keys: dict[str, Any] = {
        "environment": (service.get("environment") or {}) | _environment(flags["env"]),
        "user": flags["user"] or service.get("user"),
        "working_dir": flags["workdir"] or service.get("working_dir"),
        "volumes": [*(service.get("volumes") or ()), *map(_mount, flags["volume"])],
        "ports": [*((service.get("ports") or ()) if flags["service_ports"] else ()), *map(_port, flags["publish"])],
    }
    if flags["entrypoint"] is not None:
        keys |= {"entrypoint": shlex.split(flags["entrypoint"]), "command": []}
    return keys | ({"command": list(command)} if command else {})


def _mount(text: str) -> dict[str, Any]:
    if (match := _VOLUME.fullmatch(text)) is None:
        raise click.BadParameter(f"{text!r} is not SOURCE:TARGET[:ro] with an absolute TARGET", param_hint="--volume")
    source = match["source"] or ""
    mount = {"target": match["target"], "read_only": "ro" in (match["mode"] or "").split(",")}
    if re.fullmatch(r"(\w[\w.-]*)?", source):
        return mount | {"type": "volume", "source": source}
    return mount | {"type": "bind", "source": str(Path(source).expanduser().resolve()), "bind": {}}


def _port(text: str) -> dict[str, str]:
    if (match := _PORT.fullmatch(text)) is None:
        raise click.BadParameter(f"{text!r} is not [ADDRESS:]PORT:CONTAINER_PORT[/udp]", param_hint="--publish")
    return {key: value for key, value in match.groupdict().items() if value}


@click.command()
@click.option("-a", "--archive", is_flag=True, help="Keep the owners of files that are copied into a container.")
@index_option
@format_option
@click.argument("source")
@click.argument("target")
@click.pass_obj
def cp(invocation: Invocation, source: str, target: str, archive: bool, index: int | None, output: str) -> None:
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
        pods = [container.pod.name for container in await invocation.running(client, service, index)]
        if remote[0].string == source:
            skipped = await _transfer.copy_out(client, pods[0], path, Path(target), contents=contents)
            print_warnings(f"skipping {name}: only regular files and directories are copied out" for name in skipped)
            return pods[:1]
        for pod in pods:
            await _transfer.copy_in(client, pod, Path(source), path, contents=contents, owners=archive)
        return pods

    pods = invocation.run(work)
    if output in DATA_FORMATS:
        print_data(output, {"containers": pods})
