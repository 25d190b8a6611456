"""`steer lab`: a whole cluster on this machine."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

import click
from click.core import ParameterSource

import steersman_servers
from lab.output import Group, timed
from lab.topology import GRPC_PORT, PROMETHEUS_PORT, REST_PORT, STORES, LabError, Topology

F = TypeVar("F", bound=Callable[..., Any])

DEFAULT = "lab"


def _current(context: click.Context, parameter: click.Parameter, name: str) -> str:
    """The lab that is meant when none is named: the cluster in use, if that is one."""
    from lab import cluster  # noqa: PLC0415
    from steersman import config  # noqa: PLC0415

    assert parameter.name is not None
    if context.get_parameter_source(parameter.name) is ParameterSource.DEFAULT:
        with suppress(config.ConfigError):
            current = str(config.read(config.default_path()).get("current") or "")
            if current in cluster.names():
                return current
    return name


which_lab = click.option(
    "--name", default=DEFAULT, callback=_current, help="Which lab.  [default: the cluster in use, else lab]"
)


def _timeout(usual: float, what: str) -> Callable[[F], F]:
    """An option that is None unless it is given; by default the lab waits as long as this machine may need."""

    def given(context: click.Context, parameter: click.Parameter, value: float) -> float | None:
        assert parameter.name is not None
        return None if context.get_parameter_source(parameter.name) is ParameterSource.DEFAULT else value

    return click.option(
        "--timeout", default=usual, callback=given, help=f"{what}  [default: {usual:g}, more on a slow machine]"
    )


@click.group(cls=Group)
def lab() -> None:
    """A whole cluster on this machine: every host a network namespace with its own processes, mounts and disk
    folder.
    """


@lab.command()
@click.option("--name", default=DEFAULT, show_default=True, help="How to call it.")
@click.option("--control", default=3, show_default=True, help="Members of the control plane: 1, 3, 5, …")
@click.option("--nodes", default=3, show_default=True, help="Hosts that run pods.")
@click.option(
    "--grpc-port",
    type=int,
    help=f"Where the gRPC API is published on 127.0.0.1.  [default: {GRPC_PORT}, or a free one]",
)
@click.option(
    "--rest-port",
    type=int,
    help=f"Where the REST API is published on 127.0.0.1.  [default: {REST_PORT}, or a free one]",
)
@click.option(
    "--control-flag",
    multiple=True,
    metavar="FLAG",
    help="Passed on to steer-control, as --control-flag=--log-level=DEBUG.",
)
@click.option("--node-flag", multiple=True, metavar="FLAG", help="Passed on to steer-node.")
@click.option(
    "--store", type=click.Choice(STORES), default="embedded", show_default=True, help="Where the state is kept."
)
@click.option("--monitoring", is_flag=True, help="Add a host with a Prometheus that watches the others.")
@click.option(
    "--prometheus-port", default=PROMETHEUS_PORT, show_default=True, help="Where it is published on 127.0.0.1."
)
@click.option(
    "--shared-storage", is_flag=True, help="Add a host whose disk all nodes mount, and the StorageClass `shared`."
)
@click.option("--no-images", is_flag=True, help="Leave the lab's registry empty.")
@_timeout(120.0, "Seconds until it must be Ready")
def up(
    name: str,
    control: int,
    nodes: int,
    grpc_port: int | None,
    rest_port: int | None,
    control_flag: tuple[str, ...],
    node_flag: tuple[str, ...],
    store: str,
    monitoring: bool,
    prometheus_port: int,
    shared_storage: bool,
    no_images: bool,
    timeout: float | None,
) -> None:
    """Raise a lab and wait until every node is Ready."""
    from lab import cluster  # noqa: PLC0415 - keeps `steer` quick for everything else

    free = cluster.free_ports()
    topology = Topology(
        name,
        control,
        nodes,
        free[0] if grpc_port is None else grpc_port,
        free[1] if rest_port is None else rest_port,
        control_flag,
        node_flag,
        store,
        prometheus_port=prometheus_port if monitoring else 0,
        shared_storage=shared_storage,
    )
    progress = timed()
    try:
        asyncio.run(cluster.up(topology, progress, timeout=timeout, images=not no_images))
    except KeyboardInterrupt:
        raise LabError(f"interrupted: `steer lab down --name {name}` clears up what there is of it") from None
    progress("the lab is up")
    click.echo(
        f"lab/{name} up: {control} control, {nodes} nodes, "
        f"gRPC 127.0.0.1:{topology.grpc_port}, REST 127.0.0.1:{topology.rest_port}"
    )
    click.echo(
        f"Services: load balancers at {topology.balancer_addresses}, node ports and Ingresses at {topology.node_port_address}"
    )
    click.echo(f"for kubectl: export KUBECONFIG={topology.kubeconfig}")
    if monitoring:
        click.echo(f"Prometheus: http://127.0.0.1:{prometheus_port}")


@lab.command()
@which_lab
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Form of the answer.")
def status(name: str, output: str) -> None:
    """Show the hosts, their state and what runs on them."""
    from lab import cluster  # noqa: PLC0415

    document = asyncio.run(cluster.status(cluster.load(name)))
    if output == "json":
        click.echo(json.dumps(document, indent=2))
        return
    rows = [("HOST", "ROLE", "ADDRESS", "STATE", "PROCESSES")]
    for host in document["hosts"]:
        role = "leader" if host["name"] == document.get("leader") else host["role"]
        running = " ".join(f"{service}={pid}" for service, pid in sorted(host["services"].items())) or "-"
        rows.append((host["name"], role, host["address"], host["state"], running))
    widths = [max(len(row[i]) for row in rows) for i in range(4)]
    for row in rows:
        click.echo("  ".join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[4]]))
    for one in document["cuts"]:
        click.echo(f"cut: {one['to']} gets nothing from {one['from']}; `steer lab heal` mends it")
    if "problem" in document:
        raise click.ClickException(f"the API does not answer: {document['problem']}")
    click.echo(
        f"\nAPI: gRPC {document['grpc']}, REST {document['rest']}; term {document['term']}, revision {document['revision']}"
    )
    click.echo(f"Services: node ports at {document['nodePorts']}, load balancers at {document['loadBalancers']}")
    if "prometheus" in document:
        click.echo(f"Prometheus: http://{document['prometheus']}")


@lab.command(name="exec", context_settings={"ignore_unknown_options": True})
@which_lab
@click.argument("host")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_on_host(name: str, host: str, command: tuple[str, ...]) -> None:
    """Run a command on a host: `steer lab exec node-1 -- ip route`."""
    from lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load(name)
    argv = hosts.enter_argv(topology, topology.host(host), list(command))
    os.execvp(argv[0], argv)  # noqa: S606 - the command takes this one's place, terminal and exit code


@lab.command()
@which_lab
@click.argument("host")
def kill(name: str, host: str) -> None:
    """Cut a host's power: its processes, memory and network are gone at once; its disk stays."""
    from lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load(name)
    hosts.kill(topology, topology.host(host))
    click.echo(f"host/{host} killed")


@lab.command()
@which_lab
@click.argument("host")
def start(name: str, host: str) -> None:
    """Switch a killed host on again."""
    from lab import cluster  # noqa: PLC0415

    topology = cluster.load(name)
    cluster.start(topology, topology.host(host))
    click.echo(f"host/{host} started")


@lab.command("add-host")
@which_lab
@click.option("--control", "role", flag_value="control", help="A member of the control plane.")
@click.option("--node", "role", flag_value="node", default="node", help="A host that runs pods (the default).")
@_timeout(120.0, "Seconds until it must be ready")
def add_host(name: str, role: str, timeout: float | None) -> None:
    """Add a host to a lab that is up, and wait until it is Ready, or votes."""
    from lab import cluster, resizing  # noqa: PLC0415

    host = asyncio.run(resizing.add_host(cluster.load(name), role, timed(), timeout=timeout))
    click.echo(f"host/{host.name} added")


@lab.command("remove-host")
@which_lab
@click.argument("host")
@_timeout(60.0, "Seconds to wait for the cluster")
def remove_host(name: str, host: str, timeout: float | None) -> None:
    """Take a host out of the cluster, switch it off for good and throw its disk away. Drain a node first, if its
    pods matter.
    """
    from lab import cluster, resizing  # noqa: PLC0415

    topology = cluster.load(name)
    asyncio.run(resizing.remove_host(topology, topology.host(host), timed(), timeout=timeout))
    click.echo(f"host/{host} removed")


@lab.command()
@which_lab
@click.argument("host")
def pause(name: str, host: str) -> None:
    """Freeze a host: nothing on it runs, its connections stay open."""
    from lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load(name)
    hosts.pause(topology, topology.host(host), paused=True)
    click.echo(f"host/{host} paused")


@lab.command()
@which_lab
@click.argument("host")
def resume(name: str, host: str) -> None:
    """Let a paused host go on."""
    from lab import cluster, hosts  # noqa: PLC0415

    topology = cluster.load(name)
    hosts.pause(topology, topology.host(host), paused=False)
    click.echo(f"host/{host} resumed")


@lab.command()
@which_lab
@click.option("--one-way", is_flag=True, help="Only what the second host sends to the first is lost.")
@click.argument("first")
@click.argument("second")
def cut(name: str, one_way: bool, first: str, second: str) -> None:
    """Lose everything between two hosts, silently; `api` stands for the clients outside the lab."""
    from lab import cluster, network  # noqa: PLC0415

    topology = cluster.load(name)
    for end in (first, second):
        topology.peer_address(end)
    if first == second:
        raise LabError("a host cannot be cut off from itself: name two")
    network.cut(topology, first, second)
    if not one_way:
        network.cut(topology, second, first)
    click.echo(f"link/{first}-{second} cut")


@lab.command()
@which_lab
def heal(name: str) -> None:
    """Undo every cut."""
    from lab import cluster, network  # noqa: PLC0415

    count = network.heal(cluster.load(name))
    click.echo(f"lab/{name} healed" if count else f"lab/{name}: nothing was cut")


@lab.command()
def examples() -> None:
    """Print where the examples are: `steer apply -f $(steer lab examples)/guestbook`."""
    click.echo(steersman_servers.HOME / "examples")


@lab.command()
@which_lab
def down(name: str) -> None:
    """Take a lab down; also clears up what a crash left."""
    from lab import cluster  # noqa: PLC0415

    Topology(name)  # refuses a name that could not be a lab's
    was_up = cluster.down(name, timed())
    click.echo(f"lab/{name} down" if was_up else f"lab/{name} was not up")
