"""The `steer lab` commands that act on a whole lab: up, status, stop, start and down."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

import steersman_lab
from steersman_cli.framework.confirmation import ask, has_terminal, yes_option
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_outcome
from steersman_cli.framework.units import FLOAT_SECONDS
from steersman_cli.machine.progress import timed
from steersman_common.components.switches import parse_components
from steersman_common.network.ipfamilies import MODES
from steersman_lab.commands.options import lab_to_start, timeout_option, which_lab
from steersman_lab.topology import (
    GRPC_PORT,
    MACHINE_NAME,
    PROFILES,
    PROMETHEUS_PORT,
    REST_PORT,
    STORES,
    LabError,
    Topology,
)
from steersman_monitoring.images import image_options
from steersman_monitoring.options import notification_options

if TYPE_CHECKING:
    from steersman_monitoring.installation import Status

LISTED_VOLUMES = 10
START_TIMEOUT_S = 120.0
MONITORING_OPTIONS = (
    "notify",
    "alertmanager_config",
    "heartbeat_url",
    "grafana_image",
    "prometheus_image",
    "alertmanager_image",
)


@click.command()
@lab_to_start
@click.option(
    "--control", default=3, show_default=True, help="Number of control plane members. Must be odd: 1, 3, 5, …"
)
@click.option("--nodes", default=3, show_default=True, help="Number of nodes.")
@click.option(
    "--grpc-port",
    type=int,
    help=f"Port on 127.0.0.1 for the gRPC API.  [default: {GRPC_PORT}, or a free port]",
)
@click.option(
    "--rest-port",
    type=int,
    help=f"Port on 127.0.0.1 for the REST API.  [default: {REST_PORT}, or a free port]",
)
@click.option(
    "--control-flag",
    "control_flags",
    multiple=True,
    metavar="FLAG",
    help="Extra flag for steer-control, such as --control-flag=--log-level=DEBUG. Can be repeated. "
    "For an existing lab, the flags that you pass replace all earlier ones.",
)
@click.option(
    "--node-flag",
    "node_flags",
    multiple=True,
    metavar="FLAG",
    help="Extra flag for steer-node, such as --node-flag=--max-pods=50. Can be repeated. "
    "For an existing lab, the flags that you pass replace all earlier ones.",
)
@click.option(
    "--store",
    type=click.Choice(STORES),
    default="embedded",
    show_default=True,
    help="Storage backend for the cluster's state.",
)
@click.option(
    "--profile",
    type=click.Choice(PROFILES),
    default=PROFILES[0],
    show_default=True,
    help="Security defaults. hardened turns on the audit log, Pod Security baseline, the default seccomp and AppArmor "
    "profiles and host ownership, and refuses externalIPs.",
)
@click.option("--monitoring", is_flag=True, help="Add a host that runs Prometheus, and run Grafana in a pod.")
@notification_options
@image_options
@click.option(
    "--prometheus-port",
    default=PROMETHEUS_PORT,
    help=f"Port on 127.0.0.1 for Prometheus.  [default: {PROMETHEUS_PORT}, or a free port]",
)
@click.option(
    "--shared-storage", is_flag=True, help="Add a storage host that all nodes mount, and the StorageClass `shared`."
)
@click.option(
    "--encrypt-pod-traffic/--no-encrypt-pod-traffic", help="Encrypt pod traffic between nodes with WireGuard."
)
@click.option(
    "--ip-family",
    type=click.Choice(MODES),
    default=MODES[0],
    show_default=True,
    help="IP families of hosts, pods and Services. ipv6 requires --offline.",
)
@click.option(
    "--disable",
    multiple=True,
    metavar="traefik,servicelb",
    help="Built-in components that leave Ingresses or LoadBalancer Services to your own add-on. Can be repeated.",
)
@click.option(
    "--no-images", is_flag=True, help="Do not load busybox and the example images into the cluster's registry."
)
@click.option(
    "--offline", is_flag=True, help="Give the lab no access to any network outside it.  [env: STEERSMAN_OFFLINE=1]"
)
@click.option(
    "--online", is_flag=True, help="Connect the lab to the internet and the LAN. New labs are online by default."
)
@click.option(
    "--restore",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    metavar="DIR",
    help="Start a new lab with the state and keys that `steer backup restore --control-plane DIR` wrote.",
)
@timeout_option(120.0, "How long to wait for all nodes to become Ready.")
@format_option
@click.pass_context
def up(
    context: click.Context, /, name: str, timeout: float | None, output: str, restore: Path | None, **options: Any
) -> None:
    """Create or resume a lab, and wait until every node is Ready.

    An existing lab keeps its data, and keeps its settings except for the flags that you pass.

    \b
    Examples:
      steer lab up
      steer lab up --name small --control 1 --nodes 1
      steer lab up --monitoring --notify https://example.com/hook
    """
    settings = {
        key: value for key, value in options.items() if context.get_parameter_source(key) is not ParameterSource.DEFAULT
    }
    if "disable" in settings:
        try:
            settings["disable"] = parse_components(settings["disable"])
        except ValueError as error:
            raise LabError(f"--disable: {error}") from None
    if settings.pop("no_images", False):
        settings["images"] = False
    if settings.pop("online", False):
        if "offline" in settings:
            raise LabError("use either --offline or --online, not both")
        settings["offline"] = False
    if _gives_monitoring_flags(context) and _has_monitoring_host(name):
        settings["monitoring"] = True
    if "prometheus_port" in settings and "monitoring" not in settings:
        click.echo("warning: --prometheus-port has no effect without --monitoring", err=True)
        del settings["prometheus_port"]
    monitoring_options = {key: settings.pop(key) for key in MONITORING_OPTIONS if key in settings}
    if "monitoring" not in settings:
        _refuse_monitoring_options(context, monitoring_options)
    _bring_up(name, settings, timeout, output, restore, monitoring_options if "monitoring" in settings else None)


def _gives_monitoring_flags(context: click.Context) -> bool:
    sources = map(context.get_parameter_source, (*MONITORING_OPTIONS, "prometheus_port"))
    return ParameterSource.COMMANDLINE in sources


def _has_monitoring_host(name: str) -> bool:
    from steersman_lab import cluster  # noqa: PLC0415

    return cluster.is_complete(name) and cluster.load(name).monitoring is not None


def _refuse_monitoring_options(context: click.Context, options: dict[str, Any]) -> None:
    """Variables in the environment are meant for labs with monitoring, and do not keep others from starting."""
    for key in options:
        if context.get_parameter_source(key) is ParameterSource.COMMANDLINE:
            raise LabError(
                f"--{key.replace('_', '-')} needs --monitoring. In a lab without a monitoring host, pass it to "
                "`steer monitoring install`"
            )


def _bring_up(
    name: str,
    settings: dict[str, Any],
    timeout: float | None,
    output: str,
    restore: Path | None = None,
    monitoring_options: dict[str, Any] | None = None,
) -> None:
    """Create or resume a lab, and print how to reach it. `monitoring_options` is None without --monitoring."""
    from steersman.config import ConfigError  # noqa: PLC0415
    from steersman_cli.machine import invoker  # noqa: PLC0415
    from steersman_lab import (  # noqa: PLC0415
        cluster,
        contexts,
        monitoring_setup,
        startup,
    )

    progress, user = timed(), invoker.current()

    request = None if monitoring_options is None else monitoring_setup.Request.of(monitoring_options, user)

    async def start_and_describe() -> tuple[Topology, dict[str, Any], Status | None]:
        if request:
            monitoring_setup.check(request)
        topology = await startup.up(name, settings, user, progress, timeout=timeout, restore=restore)
        installed = await monitoring_setup.install(topology, request, timeout, progress) if request else None
        document = await cluster.status(topology) if output in DATA_FORMATS else {}
        return topology, {**document, "grafana": installed.document()} if installed else document, installed

    try:
        topology, document, installed = asyncio.run(start_and_describe())
    except KeyboardInterrupt:
        raise LabError(f"interrupted: repeat the command to continue, or run `steer lab stop --name {name}`") from None
    progress("the lab is up")
    for_kubectl = f"export KUBECONFIG={topology.kubeconfig}"
    if user.used_sudo:
        try:
            with cluster.machine_lock():
                is_current = contexts.add_to_kubectl(cluster.access(topology), user, switch=False)
            for_kubectl = f"the current context is {name}" if is_current else f"kubectl config use-context {name}"
        except ConfigError as error:
            progress(f"warning: your kubeconfig is unchanged: {error}")
    if output in DATA_FORMATS:
        print_data(output, document)
    else:
        _print_summary(topology, for_kubectl, installed.lines() if installed else [])
    if request and installed:
        monitoring_setup.require_standby(request, installed)


def _print_summary(topology: Topology, for_kubectl: str, monitoring_lines: list[str]) -> None:
    from steersman_lab import addresses  # noqa: PLC0415

    click.echo(
        f"lab/{topology.name} up: {len(topology.controls)} control, {len(topology.workers)} nodes, "
        f"gRPC 127.0.0.1:{topology.grpc_port}, REST 127.0.0.1:{topology.rest_port}"
    )
    click.echo("\n".join(addresses.describe(topology)))
    click.echo(_network_line(offline=topology.offline))
    click.echo(f"for kubectl: {for_kubectl}")
    if topology.monitoring:
        click.echo(f"Prometheus: http://127.0.0.1:{topology.prometheus_port}")
    for line in monitoring_lines:
        click.echo(line)


def _network_line(*, offline: bool) -> str:
    if offline:
        return "Network: offline; `steer image pull NAME` copies an image into the lab"
    return f"Network: online; pods reach this machine as {MACHINE_NAME}"


@click.command()
@which_lab
@format_option
def status(name: str, output: str) -> None:
    """Show a lab's hosts, their state and their processes.

    \b
    Examples:
      steer lab status
      steer lab status --name small -o json
    """
    from steersman_lab import addresses, cluster  # noqa: PLC0415

    topology = cluster.load(name)
    document = asyncio.run(cluster.status(topology))
    if output in DATA_FORMATS:
        print_data(output, document)
        return
    click.echo(f"lab/{name}", err=True)  # show which lab this is, because --name is optional
    rows = [("HOST", "ROLE", "ADDRESS", "STATE", "PROCESSES")]
    for host in document["hosts"]:
        role = "leader" if host["name"] == document.get("leader") else host["role"]
        running = " ".join(f"{service}={pid}" for service, pid in sorted(host["services"].items())) or "-"
        rows.append((host["name"], role, host["address"], host["state"], running))
    widths = [max(len(row[i]) for row in rows) for i in range(4)]
    for row in rows:
        click.echo("  ".join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[4]]))
    for cut in document["cuts"]:
        click.echo(f"cut: packets from {cut['from']} to {cut['to']} are dropped; `steer lab heal` restores the link")
    if document["state"] == "stopped":
        raise click.ClickException(document["problem"])
    if "problem" in document:
        raise click.ClickException(f"the API is not responding: {document['problem']}")
    click.echo(
        f"\nAPI: gRPC {document['grpc']}, REST {document['rest']}; term {document['term']}, revision {document['revision']}"
    )
    click.echo("\n".join(addresses.describe(topology)))
    click.echo(_network_line(offline=document["offline"]))
    if "prometheus" in document:
        click.echo(f"Prometheus: http://{document['prometheus']}")


@click.command()
def examples() -> None:
    """Print the directory that contains the example applications.

    \b
    Examples:
      steer apply -f $(steer lab examples)/guestbook
    """
    click.echo(Path(steersman_lab.__path__[0], "examples").resolve())  # in a checkout, that is a link


@click.command()
@which_lab
@click.option(
    "--grace-period",
    type=FLOAT_SECONDS,
    default=30.0,
    show_default=True,
    help="How long to wait for containers to exit after SIGTERM.",
)
@format_option
def stop(name: str, grace_period: float, output: str) -> None:
    """Stop a lab and keep its objects, images and volumes.

    `steer lab start` resumes it.

    \b
    Examples:
      steer lab stop
    """
    from steersman_lab import cluster, shutdown  # noqa: PLC0415

    was_running = shutdown.stop(cluster.load(name), timed(), grace=grace_period)
    text = f"lab/{name} stopped" if was_running else f"lab/{name} was already stopped"
    print_outcome(output, {"name": name, "state": "stopped", "changed": was_running}, text)


@click.command()
@which_lab
@click.argument("host", required=False)
@timeout_option(START_TIMEOUT_S, "How long to wait for all nodes to become Ready.")
@format_option
def start(name: str, host: str | None, timeout: float | None, output: str) -> None:
    """Resume a stopped lab, or power on one of its hosts.

    Without HOST, resumes the lab after `steer lab stop` or a reboot. With HOST, powers on a host that was killed.

    \b
    Examples:
      steer lab start
      steer lab start node-1
    """
    from steersman_lab import cluster, readiness  # noqa: PLC0415
    from steersman_lab.patience import patience  # noqa: PLC0415

    if host is None:
        cluster.load(name)  # unlike `up`, this never creates a lab
        _bring_up(name, {}, timeout, output)
        return
    topology = cluster.load_running(name)
    started = topology.host(host)
    cluster.start(topology, started)
    if started in topology.controls:
        if obstacle := readiness.obstacle_to_election(topology):
            click.echo(f"not waiting for the API, because {obstacle}", err=True)
        else:
            asyncio.run(readiness.member_answers(topology, started, timeout or patience(START_TIMEOUT_S)))
    print_outcome(output, {"name": name, "host": host, "state": "running"}, f"host/{host} started in lab {name}")


@click.command()
@which_lab
@yes_option()
@format_option
@click.pass_context
def down(context: click.Context, /, name: str, yes: bool, output: str) -> None:
    """Delete a lab with all its data.

    To keep the data, use `steer lab stop`. In a terminal, this command asks for confirmation, unless you name the lab
    and it has no persistent volumes.

    \b
    Examples:
      steer lab down
      steer lab down --name small --yes
    """
    from steersman_lab import cluster  # noqa: PLC0415

    Topology(name)  # validates the name
    cluster.check_root()
    volumes = cluster.volumes(name)
    # Without --name, repeating the command would delete the next lab, which has become the current one.
    is_implied = context.get_parameter_source("name") is ParameterSource.DEFAULT and name in cluster.names()
    if (volumes or is_implied) and not yes and has_terminal():
        _confirm_deletion(name, volumes)
    existed = cluster.down(name, timed())
    text = f"lab/{name} down" if existed else f"lab/{name} was not up"
    print_outcome(output, {"name": name, "state": "deleted", "changed": existed, "deletedVolumes": volumes}, text)


def _confirm_deletion(name: str, volumes: list[str]) -> None:
    if volumes:
        more = [f"and {len(volumes) - LISTED_VOLUMES} more"] if len(volumes) > LISTED_VOLUMES else []
        heading = f"The lab {name} has data in these volumes and host paths (`steer volume list` shows the claims):"
        click.echo("\n  ".join([heading, *volumes[:LISTED_VOLUMES], *more]), err=True)
    if not ask(f"Delete the lab {name} with all its objects, images and volumes?"):
        raise LabError(f"nothing was deleted; `steer lab stop --name {name}` stops the lab and keeps its data")


COMMANDS = (up, status, stop, start, down, examples)
