"""`compose run`."""

from __future__ import annotations

import asyncio
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman_cli.commands.apps.compose import imagevolumes
from steersman_cli.commands.apps.compose.execution import process_options, uses_terminal, variables_of
from steersman_cli.commands.apps.compose.images import build_services
from steersman_cli.commands.apps.compose.invocation import Invocation, allow_unsupported_option
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.commands.containers import fromstart
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _oneoff
from steersman_cli.compose.releases.running import START_TIMEOUT_S, UpOptions
from steersman_cli.framework.output import format_option, print_outcome

_VOLUME: Final = re.compile(r"(?:(?P<source>(?:[A-Za-z]:[\\/])?[^:]+):)?(?P<target>/[^:]*)(?::(?P<mode>[\w,]+))?")
_PORT: Final = re.compile(
    r"(?:(?:(?P<host_ip>[\d.]+):)?(?P<published>\d+):)?(?P<target>\d+)(?:/(?P<protocol>tcp|udp))?"
)


@click.command(context_settings={"allow_interspersed_args": False})
@process_options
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
@Invocation.passed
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
    terminal = uses_terminal(flags) and not flags["detach"]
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
        "environment": (service.get("environment") or {}) | variables_of(flags["env"]),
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
