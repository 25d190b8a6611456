"""`compose stop` and `compose down`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import click

from steersman.client import AsyncClient
from steersman_cli.commands.apps.compose.control import Control
from steersman_cli.compose.releases import _unsaved
from steersman_cli.compose.releases._states import Service
from steersman_cli.framework.output import print_line, print_warnings
from steersman_cli.framework.units import WHOLE_SECONDS

timeout_option = click.option(
    "-t",
    "--timeout",
    type=WHOLE_SECONDS,
    help="How long containers get to exit.  [default: their stop_grace_period]",
)


async def stop_services(
    control: Control,
    client: AsyncClient,
    names: Collection[str],
    timeout: int | None = None,
    *,
    discard_data: bool = False,
    restarting: bool = False,
) -> list[str]:
    """Stop services, and return those that exist.

    Raises click.ClickException if a container has the only copy of the files in a VOLUME, unless `discard_data`.
    """
    if not discard_data:
        await refuse_data_loss(client, await control.remover(client).named(names))
    stopped = await control.remover(client).stop(names, control.project, timeout, restarting=restarting)
    return sorted(stopped)


def _selected(control: Control, services: tuple[str, ...]) -> set[str]:
    """A job without a schedule is inactive, but it may have run as another job's dependency."""
    return {*control.select(services), *(() if services else control.project.manual_jobs)}


async def refuse_data_loss(client: AsyncClient, services: Mapping[str, Service]) -> None:
    if risks := await _unsaved.at_risk(client, services):
        raise click.ClickException(_unsaved.refusal(services, risks, "Stopping"))


@click.command()
@click.argument("services", nargs=-1)
@timeout_option
@click.option(
    "--discard-data",
    is_flag=True,
    help="Also stop containers that have no volume for their image's VOLUME, and lose the files there.",
)
@Control.passed
def stop(control: Control, services: tuple[str, ...], timeout: int | None, discard_data: bool) -> None:
    """Stop services without removing them.

    The containers keep their files and logs.

    \b
    Examples:
      steer compose stop web
    """
    selected = _selected(control, services)
    with control.locked("stop", force=True):
        stopped = control.run(
            lambda client: stop_services(control, client, selected, timeout, discard_data=discard_data)
        )
    for name in stopped:
        print_line(f"service/{name} stopped")


@click.command()
@click.argument("services", nargs=-1)
@click.option("-v", "--volumes", is_flag=True, help="Also delete the volumes and their data, except bind mounts.")
@click.option("--remove-orphans", is_flag=True, help="Also remove services that are no longer in the Compose file.")
@timeout_option
@Control.passed
def down(control: Control, services: tuple[str, ...], volumes: bool, remove_orphans: bool, timeout: int | None) -> None:
    """Stop and remove the services, or the named ones and those that depend on them.

    Volumes are kept unless you pass --volumes.

    \b
    Examples:
      steer compose down
      steer compose down --volumes --remove-orphans
    """
    selected, project = _selected(control, services), control.project
    selected |= {name for name in project.services if selected.intersection(project.with_dependencies([name]))}

    async def work(client: AsyncClient) -> bool:
        remover = control.remover(client)
        existing = (await remover.services()).keys()
        names = selected | (existing - project.all_services.keys() if remove_orphans else set())
        if not services and (remaining := sorted(existing - names)):
            hint = (
                "add --profile '*' for other profiles, and --remove-orphans for services that are no longer in the file"
            )
            print_warnings([f"{', '.join(remaining)} not removed: {hint}"])
        if not volumes:
            risks = await _unsaved.at_risk(client, await remover.named(names))
            for name, paths in risks.items():
                print_warnings([f"service {name} has no volume for {', '.join(paths)}, so these files are deleted"])
        return await remover.down(names, project, volumes=volumes, whole=not services, grace=timeout)

    with control.locked("down", force=True):
        has_removed = control.run(work)
    if not has_removed:
        print_line(f"no resources found for project {project.name}")
