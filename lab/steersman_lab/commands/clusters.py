"""`steer cluster create|list|describe|resize|stop|start|delete`: modelled on the cloud providers' command lines."""

from __future__ import annotations

import asyncio
import os
import signal
from typing import Any

import click

from steersman.document import Document
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
)
from steersman_cli.framework.session import Session
from steersman_cli.machine import sudo
from steersman_cli.machine.progress import timed
from steersman_lab.commands.base import Command
from steersman_lab.lifecycle.provider import run
from steersman_lab.topology import LabError

COLUMNS = ("NAME", "PROVIDER", "VERSION", "ENDPOINT", "NUM_NODES", "STATUS", "CURRENT")
MAX_NODES = 99


class _Cluster(Command):
    """A command that applies `--config` to the lab too, and handles SIGTERM like Ctrl-C."""

    def invoke(self, ctx: click.Context) -> Any:
        session = ctx.find_object(Session)
        if session is not None and session.config is not None:
            os.environ["STEERSMAN_CONFIG"] = str(session.config)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:
            raise click.ClickException("interrupted: repeat the command to continue") from None


def _check_nodes(name: str, nodes: int) -> None:
    if nodes == 0:
        raise LabError(
            f"--num-nodes 0: a cluster needs at least one node; to delete the cluster, run `steer cluster delete {name}`"
        )
    if not 0 < nodes <= MAX_NODES:
        raise LabError(f"--num-nodes {nodes}: use a number from 1 to {MAX_NODES}")


@click.command(cls=_Cluster)
@click.argument("name")
@click.option("--num-nodes", default=3, show_default=True, help="Number of nodes.")
@click.option(
    "--control",
    type=click.Choice(["1", "3", "5"]),
    default="1",
    show_default=True,
    help="Number of control plane members.",
)
@click.option(
    "--provider",
    default="netns",
    show_default=True,
    help="Where the hosts run: netns (network namespaces on this machine) or vagrant (virtual machines).",
)
def create(name: str, num_nodes: int, control: str, provider: str) -> None:
    """Create a lab, or a cluster of Vagrant machines.

    The usual way to start a lab is `steer lab up`, which has more options. With the default provider, this command
    creates the same lab as `steer lab up --name NAME --control 1`, and all `steer lab` commands work on it. To install
    a server, use `steer cluster init`.

    The new cluster becomes the current cluster of steer and kubectl.

    \b
    Examples:
      steer cluster create demo --num-nodes 2
      steer cluster create demo --provider vagrant --control 3
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415 - keeps help quick

    _check_nodes(name, num_nodes)
    known = clusters.providers()
    if provider not in known:
        raise LabError(f"--provider {provider}: use {' or '.join(known)}")
    clusters.create(name, provider, int(control), num_nodes, timed())
    click.echo(f"kubeconfig entry generated for {name}.", err=True)
    _print_table([run(clusters.described(name, provider, hosts=False))])


@click.command("list", cls=_Cluster)
@format_option
def list_clusters(output: str) -> None:
    """List the known clusters and their status.

    The list has the labs from `steer lab up` and `steer cluster create`, Vagrant clusters, and the other clusters in
    steer's configuration.

    \b
    Examples:
      steer cluster list
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    async def describe_all() -> list[Document]:
        known = clusters.names().items()
        return await asyncio.gather(*(clusters.described(name, provider, hosts=False) for name, provider in known))

    documents = run(describe_all())
    if output in DATA_FORMATS:
        print_data(output, documents)
    elif documents:
        _print_table(documents)
    else:
        click.echo("No clusters found. Start one with `steer lab up`.", err=True)


def _print_table(clusters: list[Document]) -> None:
    print_rows([COLUMNS, *map(_row, clusters)])
    for document in clusters:
        if "statusMessage" in document:
            click.echo(f"{document['name']}: {document['statusMessage']}", err=True)


def _row(document: Document) -> list[str]:
    return [
        document["name"],
        document["provider"] or "-",
        document.get("version", "-"),
        document.get("endpoint", "-").removeprefix("https://"),
        str(document["currentNodeCount"]),
        document["status"],
        "*" if document["current"] else "",
    ]


@click.command(cls=_Cluster)
@click.argument("name")
@format_option
def describe(name: str, output: str) -> None:
    """Show the details of a cluster and its hosts.

    For a lab, `steer lab status --name NAME` also shows the processes of each host.

    \b
    Examples:
      steer cluster describe demo
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    known = clusters.names()
    if name not in known:
        clusters.provider_of(name)  # raises an error that lists the known clusters
    document = run(clusters.described(name, known[name], hosts=True))
    if output in DATA_FORMATS:
        print_data(output, document)
        return
    hosts = document.pop("hosts")
    for key, value in document.items():
        click.echo(f"{key}: {'-' if value is None else str(value).lower() if isinstance(value, bool) else value}")
    click.echo("")
    rows = [[host["name"], host["role"], host["address"], host["state"], str(host["ready"]).lower()] for host in hosts]
    print_rows([["HOST", "ROLE", "ADDRESS", "STATE", "READY"], *([cell or "-" for cell in row] for row in rows)])


@click.command(cls=_Cluster)
@click.argument("name")
@click.option("--num-nodes", type=int, required=True, help="Desired number of nodes.")
@click.option("--delete-volumes", is_flag=True, help="Remove nodes even if they have volumes. Their data is lost.")
@yes_option()
def resize(name: str, num_nodes: int, delete_volumes: bool, yes: bool) -> None:
    """Change the number of nodes in a lab or Vagrant cluster.

    To shrink a cluster, its newest nodes are drained and removed. A node that has volumes is removed only with
    --delete-volumes.

    To add or remove one host of a lab, use `steer lab add-host` or `steer lab remove-host`.

    \b
    Examples:
      steer cluster resize demo --num-nodes 4
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    _check_nodes(name, num_nodes)
    clusters.provider_of(name).check_privileges()
    loss = ", and delete the volumes of removed nodes" if delete_volumes else ""
    question = f"Resize [{name}] to {num_nodes} node{'s' * (num_nodes != 1)}{loss}?"
    confirm(question, yes=yes, piped=True, default=not delete_volumes)
    clusters.resize(name, num_nodes, timed(), delete_volumes=delete_volumes)
    print_line(f"Resized [{name}].")


@click.command(cls=_Cluster)
@click.argument("name")
@format_option
def stop(name: str, output: str) -> None:
    """Power off a lab or Vagrant cluster and keep its data.

    `steer cluster start` resumes it. For a lab, you can also use `steer lab stop --name NAME`.

    \b
    Examples:
      steer cluster stop demo
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    clusters.provider_of(name).stop(name, timed())
    print_outcome(output, {"name": name, "status": "STOPPED"}, f"Stopped [{name}].")


@click.command(cls=_Cluster)
@click.argument("name")
@format_option
def start(name: str, output: str) -> None:
    """Resume a stopped lab or Vagrant cluster.

    Use it after `steer cluster stop` or a reboot. Waits until the nodes are Ready. For a lab, you can also use
    `steer lab start --name NAME`.

    \b
    Examples:
      steer cluster start demo
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    clusters.start(name, timed())
    if output in DATA_FORMATS:
        print_data(output, run(clusters.described(name, clusters.provider_of(name).name, hosts=False)))
    else:
        print_line(f"Started [{name}].")


@click.command(cls=_Cluster)
@click.argument("names", nargs=-1, required=True, metavar="NAME…")
@yes_option()
def delete(names: tuple[str, ...], yes: bool) -> None:
    """Delete labs or Vagrant clusters with all their data.

    The clusters are also removed from the configuration of steer and kubectl. For a lab, you can also use
    `steer lab down --name NAME`.

    \b
    Examples:
      steer cluster delete demo
      steer cluster delete demo staging --yes
    """
    from steersman_lab.lifecycle import clusters  # noqa: PLC0415

    providers = {name: clusters.provider_of(name) for name in names}
    if len({provider.name for provider in providers.values()}) > 1 and not sudo.is_root():
        raise LabError("only labs need root, and root does not see your virtual machines: delete the labs separately")
    providers[names[0]].check_privileges()
    listed = ", ".join(f"[{name}] in [{provider.name}]" for name, provider in providers.items())
    confirm(f"Delete {listed} with all objects, images and volumes?", yes=yes, piped=True)
    for name in providers:
        click.echo(f"Deleting cluster {name}...", err=True)
        clusters.delete(name, timed())
        print_line(f"Deleted [{name}].")
