"""The `steer lab` commands that act on single hosts and on the links between them."""

from __future__ import annotations

import asyncio
import os

import click

from steersman_cli.machine.progress import timed
from steersman_lab.commands.options import timeout_option, which_lab
from steersman_lab.topology import LabError


@click.command(name="exec", context_settings={"ignore_unknown_options": True})
@which_lab
@click.argument("host")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_on_host(name: str, host: str, command: tuple[str, ...]) -> None:
    """Run a command on a host of a lab.

    \b
    Examples:
      steer lab exec node-1 -- ip route
    """
    from steersman_lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load_running(name)
    argv = hosts.enter_argv(topology, topology.host(host), list(command))
    os.execvp(argv[0], argv)  # noqa: S606 - replaces this process, to pass on the terminal and exit code


@click.command()
@which_lab
@click.argument("host")
def kill(name: str, host: str) -> None:
    """Power off a host abruptly.

    The host's processes and network disappear at once, and its disk is kept. `steer lab start HOST` powers it on again.

    \b
    Examples:
      steer lab kill node-1
    """
    from steersman_lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load_running(name)
    hosts.kill(topology, topology.host(host))
    click.echo(f"host/{host} killed in lab {name}")


@click.command("add-host")
@which_lab
@click.option("--control", "role", flag_value="control", help="Add a control plane member.")
@click.option("--node", "role", flag_value="node", default="node", help="Add a node (the default).")
@timeout_option(120.0, "How long to wait for the host to become ready.")
def add_host(name: str, role: str, timeout: float | None) -> None:
    """Add a node or a control plane member to a running lab.

    Waits until the new node is Ready, or until the new member is a voting member.

    \b
    Examples:
      steer lab add-host
      steer lab add-host --control
    """
    from steersman_lab import cluster, resizing  # noqa: PLC0415

    host = asyncio.run(resizing.add_host(cluster.load_running(name), role, timed(), timeout=timeout))
    click.echo(f"host/{host.name} added to lab {name}")


@click.command("remove-host")
@which_lab
@click.argument("host")
@timeout_option(60.0, "How long to wait for the cluster to remove the host.")
@click.option("--delete-volumes", is_flag=True, help="Remove a node even if it has volumes. Their data is lost.")
def remove_host(name: str, host: str, timeout: float | None, delete_volumes: bool) -> None:
    """Remove a host from a lab and delete its disk.

    A node is not drained: run `steer drain` first to move its pods gracefully. A node that has volumes is removed only
    with --delete-volumes.

    \b
    Examples:
      steer lab remove-host node-3
    """
    from steersman_lab import cluster, resizing  # noqa: PLC0415

    topology = cluster.load_running(name)
    asyncio.run(
        resizing.remove_host(topology, topology.host(host), timed(), timeout=timeout, delete_volumes=delete_volumes)
    )
    click.echo(f"host/{host} removed from lab {name}")


@click.command()
@which_lab
@click.argument("host")
def pause(name: str, host: str) -> None:
    """Freeze all processes of a host.

    The host's connections stay open. `steer lab resume` unfreezes it.

    \b
    Examples:
      steer lab pause control-1
    """
    from steersman_lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load_running(name)
    hosts.pause(topology, topology.host(host), paused=True)
    click.echo(f"host/{host} paused in lab {name}")


@click.command()
@which_lab
@click.argument("host")
def resume(name: str, host: str) -> None:
    """Unfreeze a paused host.

    \b
    Examples:
      steer lab resume control-1
    """
    from steersman_lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load_running(name)
    hosts.pause(topology, topology.host(host), paused=False)
    click.echo(f"host/{host} resumed in lab {name}")


@click.command()
@which_lab
@click.option("--one-way", is_flag=True, help="Drop only the packets that SECOND sends to FIRST.")
@click.argument("first")
@click.argument("second")
def cut(name: str, one_way: bool, first: str, second: str) -> None:
    """Drop all network traffic between two hosts.

    Packets are dropped silently. The host name `api` stands for the clients outside the lab. `steer lab heal` restores
    the link.

    \b
    Examples:
      steer lab cut control-1 node-1
      steer lab cut --one-way control-1 control-2
    """
    from steersman_lab import cluster, network  # noqa: PLC0415

    topology = cluster.load_running(name)
    for end in (first, second):
        topology.peer_address(end)  # raises LabError for an unknown host
    if first == second:
        raise LabError("cannot cut a host off from itself: name two different hosts")
    network.cut(topology, first, second)
    if not one_way:
        network.cut(topology, second, first)
    click.echo(f"link/{first}-{second} cut")


@click.command()
@which_lab
def heal(name: str) -> None:
    """Restore all links that `steer lab cut` has cut.

    \b
    Examples:
      steer lab heal
    """
    from steersman_lab import cluster, network  # noqa: PLC0415

    count = network.heal(cluster.load_running(name))
    click.echo(f"lab/{name} healed" if count else f"lab/{name}: no links were cut")


COMMANDS = (exec_on_host, kill, add_host, remove_host, pause, resume, cut, heal)
