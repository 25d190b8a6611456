"""`compose kill` and `compose rm`."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection
from contextlib import nullcontext
from typing import Final

import click

from steersman.client import AsyncClient
from steersman_cli.commands.apps.compose.control import Control
from steersman_cli.commands.apps.compose.selection import say
from steersman_cli.commands.apps.compose.stopping import refuse_data_loss, stop_services
from steersman_cli.compose.releases import _requests, _states
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._stopping import Stopper
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.output import print_line
from steersman_common.pods.stopping import KILL, Request

# Linux's signals by number, from 1. The `signal` module has those of the machine on which `steer` runs.
_SIGNALS: Final = (  # noqa: SIM905 - a table
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT "
    "CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
).split()
_REAL_TIME: Final = re.compile(r"RTMIN(\+([1-9]|1[0-5]))?|RTMAX(-([1-9]|1[0-4]))?|3[4-9]|[45]\d|6[0-4]")
# A container that ends after one of these, or after its own stop signal, is not restarted.
_ENDING: Final = (KILL, "SIGTERM", "SIGINT")


def _signal_name(_context: click.Context, _option: click.Parameter, text: str) -> str:
    word = text.upper().removeprefix("SIG")
    if word.isdecimal() and 1 <= int(word) <= len(_SIGNALS):
        word = _SIGNALS[int(word) - 1]
    if word not in _SIGNALS and not _REAL_TIME.fullmatch(word):
        raise click.BadParameter(f"{text!r} is no signal: use a name such as HUP or SIGUSR1, or a number")
    return f"SIG{word}"


def _ends(service: Service, signal: str) -> bool:
    return signal in _ENDING or any(container.status.stop_signal == signal for container in service.containers)


async def _targets(control: Control, client: AsyncClient, names: Collection[str]) -> dict[str, Service]:
    return {name: each for name, each in (await control.remover(client).named(names)).items() if _is_live(each)}


def _is_live(service: Service) -> bool:
    return any(container.state not in ("exited", "removing") for container in service.containers)


@click.command()
@click.argument("services", nargs=-1)
@click.option(
    "-s", "--signal", default=KILL, show_default=True, callback=_signal_name, help="Signal to send, by name or number."
)
@Control.passed
def kill(control: Control, services: tuple[str, ...], signal: str) -> None:
    """Send a signal to the containers of services, by default to end them at once.

    After SIGKILL, SIGTERM, SIGINT or its `stop_signal`, a container that exits stays stopped, with its files and log.

    \b
    Examples:
      steer compose kill worker
      steer compose kill -s HUP nginx
    """
    selected = control.select(services)
    before = control.run(lambda client: _targets(control, client, selected))
    is_ending = signal in _ENDING or any(_ends(service, signal) for service in before.values())

    async def send(client: AsyncClient, stopper: Stopper, name: str, service: Service) -> None:
        running = {container.pod.uid for container in service.containers if container.state == "running"}
        if _ends(service, signal):
            await stopper.stop_service(service, 0 if signal == KILL else None, signal=signal)
        elif not running:
            raise click.ClickException(await control.absence(client, name, service))
        elif not await _requests.carry_out(stopper.poller, service, Request(signal=signal), say, only=running):
            raise _cannot_signal(name, signal)
        print_line(f"service/{name} {'killed' if signal == KILL else f'got {signal}'}")

    async def work(client: AsyncClient) -> None:
        targets = await _targets(control, client, selected)
        if not targets:
            say("no container to kill")
        for name, service in targets.items():
            if signal != KILL and not _requests.are_taken_by(service):
                raise _cannot_signal(name, signal)
        await refuse_data_loss(client, {name: each for name, each in targets.items() if _ends(each, signal)})
        stopper = control.remover(client)
        await asyncio.gather(*(send(client, stopper, name, service) for name, service in sorted(targets.items())))

    with control.locked("kill", force=True) if is_ending else nullcontext():
        control.run(work)


def _cannot_signal(name: str, signal: str) -> click.ClickException:
    return click.ClickException(
        f"cannot send {signal} to service {name}, because its container has not started, or comes from an older version "
        "of Steersman. Upgrade its node, and run `steer compose up`"
    )


@click.command()
@click.argument("services", nargs=-1)
@yes_option()
@click.option("-f", "--force", is_flag=True, help="Docker's name for --yes.")
@click.option("-s", "--stop", is_flag=True, help="Stop running containers first.")
@click.option("-v", "--volumes", is_flag=True, help="Also delete the containers' anonymous volumes and their data.")
@Control.passed
def rm(control: Control, services: tuple[str, ...], yes: bool, force: bool, stop: bool, volumes: bool) -> None:
    """Remove stopped services' containers, with their files and logs.

    Named volumes and bind mounts are kept. `up` creates new containers.

    \b
    Examples:
      steer compose rm
      steer compose rm --stop --force web
    """
    selected = control.select(services)

    async def removable(client: AsyncClient, names: Collection[str]) -> dict[str, Service]:
        existing = await control.remover(client).named(names)
        asleep = await _states.asleep(client, control.namespace, existing.values())
        return {name: each for name, each in existing.items() if stop or (_has_ended(each) and name not in asleep)}

    names = sorted(control.run(lambda client: removable(client, selected)))
    if not names:
        say("No stopped containers")
        return
    loss = "files, logs and anonymous volumes" if volumes else "files and logs"
    confirm(f"Remove the containers of {', '.join(names)}, with their {loss}?", yes=yes or force, piped=True)

    async def work(client: AsyncClient) -> None:
        if stop:
            await stop_services(control, client, names, discard_data=volumes)
        stopped = await removable(client, names)  # one may have been started while the user was asked
        await control.remover(client).remove_containers(stopped.values(), control.project, volumes=volumes)
        for name in sorted(stopped):
            print_line(f"service/{name} removed")

    with control.locked("rm"):
        control.run(work)


def _has_ended(service: Service) -> bool:
    """Whether none of a service's containers runs or will run."""
    has_exits = bool(service.exited) or any(container.state == "exited" for container in service.containers)
    return not _is_live(service) and (service.is_stopped or (has_exits and service.kind != "cronjobs"))
