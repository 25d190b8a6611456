"""`node reboot-step`: the hidden commands that `ansible/reboot.yml` runs. They belong to the playbook of their release."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.types import Node
from steersman_cli.commands.admin.reboots import spreading, turn
from steersman_cli.commands.admin.reboots.effects import Allowed
from steersman_cli.commands.admin.reboots.plan import control_plane_outages, plan_nodes
from steersman_cli.framework.output import print_data, print_line
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.notfound import or_none

BRIEF_WAIT_S: Final = 30.0  # for what takes a moment in a healthy cluster

emptydir_option = click.option("--delete-emptydir-data", is_flag=True, help="Allow deleting temporary volumes.")
force_option = click.option("--force", is_flag=True, help="Allow evicting pods that nothing replaces.")
timeout_option = duration_option("--timeout", default=600.0, text="How long each wait may take.")


@click.group("reboot-step", hidden=True)
def reboot_step() -> None:
    """Run one step of the playbook reboot.yml.

    \b
    Examples:
      steer node reboot-step plan node-1 node-2
    """


async def _await_members(client: AsyncClient, timeout_s: float = BRIEF_WAIT_S) -> None:
    await turn.wait_until_solved(client, partial(turn.members_problem, client), timeout_s)


async def _is_node(client: AsyncClient, host: str) -> bool:
    return await or_none(client.get(Node, host)) is not None


def _refuse(obstacles: Sequence[str], outcome: str) -> None:
    for line in obstacles:
        print_line(line, err=True)
    if obstacles:
        raise click.ClickException(outcome)


@reboot_step.command()
@click.argument("hosts", nargs=-1, required=True)
@emptydir_option
@force_option
@click.pass_obj
def plan(session: Session, hosts: tuple[str, ...], delete_emptydir_data: bool, force: bool) -> None:
    """Print the order of the hosts and the outages as JSON, or fail with the reasons not to begin.

    \b
    Examples:
      steer node reboot-step plan node-1 node-2
    """

    async def work(client: AsyncClient) -> None:
        await _await_members(client)
        result = await plan_nodes(client, hosts, Allowed(delete_emptydir_data, force))
        _refuse(result.obstacles, "no host was changed")
        announcements = [*control_plane_outages(await client.members(), hosts), *result.announcements]
        print_data("json", {"hosts": result.hosts, "announcements": announcements})

    session.run(work)


@reboot_step.command()
@click.argument("host")
@emptydir_option
@force_option
@timeout_option
@click.pass_obj
def drain(session: Session, host: str, delete_emptydir_data: bool, force: bool, timeout: float) -> None:
    """Check a host again, because pods have started and moved since the plan, and drain it.

    \b
    Examples:
      steer node reboot-step drain node-1
    """

    async def work(client: AsyncClient) -> None:
        await _await_members(client)
        result = await plan_nodes(client, [host], Allowed(delete_emptydir_data, force))
        _refuse(result.obstacles, f"{host} was not drained")
        for line in result.announcements:
            print_line(line)
        if await _is_node(client, host):
            await turn.drain(client, host, timeout)

    session.run(work)


@reboot_step.command()
@click.argument("host")
@timeout_option
@click.pass_obj
def withdraw(session: Session, host: str, timeout: float) -> None:
    """Check that all members are healthy, and move a host's load balancer addresses to other nodes.

    \b
    Examples:
      steer node reboot-step withdraw node-1
    """

    async def work(client: AsyncClient) -> None:
        await _await_members(client, timeout)
        if await _is_node(client, host):
            await turn.withdraw(client, host, BRIEF_WAIT_S)

    session.run(work)


@reboot_step.command()
@click.argument("host")
@click.option("--boot-id", required=True, help="The host's boot ID after its reboot.")
@timeout_option
@click.pass_obj
def finish(session: Session, host: str, boot_id: str, timeout: float) -> None:
    """Wait until a host's member, node and workloads are back.

    \b
    Examples:
      steer node reboot-step finish node-1 --boot-id 0c5f
    """

    async def work(client: AsyncClient) -> None:
        await _await_members(client, timeout)
        if await _is_node(client, host):
            await turn.finish(client, host, boot_id, timeout)

    session.run(work)


@reboot_step.command()
@emptydir_option
@force_option
@timeout_option
@click.pass_obj
def spread(session: Session, delete_emptydir_data: bool, force: bool, timeout: float) -> None:
    """Spread the Deployments that were moved, one replica at a time.

    \b
    Examples:
      steer node reboot-step spread
    """
    session.run(lambda client: spreading.spread(client, Allowed(delete_emptydir_data, force), timeout))
