"""`compose ps`, `ls` and `port`: commands that read what runs in the cluster."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import click

from steersman._client.reads import Reads
from steersman_cli.commands.apps.compose.history import listing_format_option, releases_of
from steersman_cli.commands.apps.compose.ports import published_ports
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.conversion._claims import PROJECT
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._states import Container, Service
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
    print_warnings,
)
from steersman_common.notfound import ignoring
from steersman_common.pods.composereleases import Release, State

LISTED_STATES: Final = ("created", "running", "restarting", "asleep", "unknown")  # without --all
ENDED_STATES: Final = ("exited", "removing")


async def _urls(selection: Selection, client: Reads) -> list[tuple[str, str]]:
    """Return the service and the URL of each host."""
    with ignoring("Forbidden"):  # a project without hosts needs no such permission
        listed = await client.list("ingresses", selection.namespace, labels=f"{PROJECT}={selection.project_name}")
        return [url for ingress in filter(_ingresses.is_host, listed) for url in _ingresses.urls(ingress)]
    return []


@click.command()
@click.argument("services", nargs=-1)
@click.option("-a", "--all", "everything", is_flag=True, help="Also list stopped containers, and those from `run`.")
@click.option(
    "--status",
    "states",
    multiple=True,
    type=click.Choice([*LISTED_STATES, *ENDED_STATES]),
    help="List only containers in this state. Can be repeated.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the pods.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@listing_format_option
@Selection.passed
def ps(
    selection: Selection,
    services: tuple[str, ...],
    everything: bool,
    states: tuple[str, ...],
    quiet: bool,
    only_services: bool,
    output: str,
) -> None:
    """List the services' containers.

    A container is `unknown` while its node sends no heartbeats, and a service is `asleep` while its autoscaler has
    scaled it to zero. A warning follows if the last release has failed or was interrupted.

    \b
    Examples:
      steer compose ps
      steer compose ps --all
    """

    async def work(client: Reads) -> tuple[list[dict[str, str]], list[tuple[str, str]], list[Release]]:
        name, namespace = selection.project_name, selection.namespace
        containers, ports, urls, history = await asyncio.gather(
            selection.containers(client),
            published_ports(selection, client),
            _urls(selection, client),
            _releases_if_allowed(selection, client),
        )
        existing = await _states.services(client, namespace, name, containers)
        selection.check_services(services, existing)
        if not existing and not containers and output not in DATA_FORMATS and not (quiet or only_services):
            print_line(f"Project {name} has no services in namespace {namespace}.", err=True)
        asleep = await _states.asleep(client, namespace, existing.values())
        listed = [container for container in containers if everything or not container.is_one_off]
        lines = [(port.service, str(port)) for port in ports]
        lines += [(service, f"{service}: {url}") for service, url in urls]
        return _rows(listed, existing, asleep), lines, history

    rows, lines, history = selection.read(work)
    states = states or (() if everything else LISTED_STATES)
    rows = [
        row for row in rows if (not services or row["service"] in services) and (not states or row["state"] in states)
    ]
    rows.sort(key=lambda row: row["service"])
    published = [line for name, line in lines if any(row["service"] == name for row in rows)]
    if output in DATA_FORMATS:
        release = {"number": history[-1].number, "state": str(history[-1].state)} if history else None
        print_data(output, {"containers": rows, "published": published, "release": release})
    elif quiet or only_services:
        for name in dict.fromkeys(row["service" if only_services else "name"] for row in rows):
            if name != "-":
                print_line(name)
    else:
        columns = ("name", "service", "status", "node")
        print_rows([[column.upper() for column in columns], *([row[column] for column in columns] for row in rows)])
        for line in published:
            print_line(line)
        if history and (warning := _release_warning(history[-1])):
            print_warnings([warning])


async def _releases_if_allowed(selection: Selection, client: Reads) -> list[Release]:
    with ignoring("Forbidden"):
        return await releases_of(selection, client)
    return []


def _release_warning(last: Release) -> str | None:
    outcomes = {State.PENDING: "has not finished", State.FAILED: "has failed", State.INTERRUPTED: "was interrupted"}
    if last.state not in outcomes:
        return None
    users = "no service runs it" if last.withdrawn else "some services may run it"
    return f"release {last.number} {outcomes[last.state]}, and {users}: see `steer compose releases`"


def _rows(
    containers: Sequence[Container], services: Mapping[str, Service], asleep: Collection[str]
) -> list[dict[str, str]]:
    """Describe each container, and each service or exit whose pod is gone."""
    exited = {pod: (name, code) for name, service in services.items() for pod, code in service.exited.items()}
    containers = [each for each in containers if not (each.pod.deleting and each.pod.name in exited)]
    rows = [
        {
            "name": container.pod.name,
            "service": container.service,
            "status": container.summary_among(containers),
            "node": container.pod.spec.node_name or "-",
            "state": container.state,
        }
        for container in containers
    ]

    def add(service: str, state: str, status: str) -> None:
        rows.append({"name": "-", "service": service, "status": status, "node": "-", "state": state})

    for name, service in services.items():
        if name in asleep:
            add(name, "asleep", "asleep")
        elif service.is_stopped and not service.containers and not service.exited:
            add(name, "exited", "exited (stopped)")
    present = {container.pod.name for container in containers}
    for pod, (name, code) in exited.items():
        if pod not in present:
            add(name, "exited", f"exited ({code})")
    return rows


@click.command()
@click.option("-a", "--all", "everything", is_flag=True, help="Also list projects whose services are all stopped.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the projects.")
@listing_format_option
@Selection.passed
def ls(selection: Selection, everything: bool, quiet: bool, output: str) -> None:
    """List the Compose projects in the cluster.

    \b
    Examples:
      steer compose ls --all
    """
    session = selection.session

    async def projects_in(client: Reads, namespace: str) -> list[dict[str, str]]:
        workloads = [
            workload["metadata"]
            for kind in _states.WORKLOADS
            for workload in (await client.list(kind, namespace, labels=PROJECT)).items
        ]
        files = {
            (metadata["labels"][PROJECT], metadata["namespace"]): metadata.get("annotations", {}).get(_states.FILES, "")
            for metadata in workloads
        }
        rows = []
        for (name, project_namespace), project_files in sorted(files.items()):
            services = await _states.services(client, project_namespace, name)
            counts = _counts(services, await _states.asleep(client, project_namespace, services.values()))
            if everything or counts.keys() - {"exited", "completed"}:
                status = ", ".join(f"{state}({count})" for state, count in sorted(counts.items()))
                rows.append({"name": name, "namespace": project_namespace, "status": status, "files": project_files})
        return rows

    async def work(client: Reads) -> list[dict[str, str]]:
        with ignoring("Forbidden"):
            return await projects_in(client, session.namespace if session.explicit_namespace else "")
        return await projects_in(client, session.namespace)

    rows = session.read(work)
    if output in DATA_FORMATS:
        print_data(output, {"projects": rows})
    elif quiet:
        for row in rows:
            print_line(row["name"])
    else:
        print_rows([["NAME", "NAMESPACE", "STATUS", "CONFIG FILES"], *([*row.values()] for row in rows)])


def _counts(services: Mapping[str, Service], asleep: Collection[str]) -> Counter[str]:
    """Count a project's containers by their state. A service that runs once and has succeeded is `completed`."""
    counts: Counter[str] = Counter()
    for name, service in services.items():
        if name in asleep:
            counts["asleep"] += 1
        elif service.has_succeeded:
            counts["completed"] += 1
        else:
            counts.update([container.state for container in service.containers] or ["exited"])
    return counts


@click.command()
@click.argument("service")
@click.argument("container_port", type=int)
@click.option(
    "--protocol", type=click.Choice(["tcp", "udp"]), default="tcp", show_default=True, help="The port's protocol."
)
@format_option
@Selection.passed
def port(selection: Selection, service: str, container_port: int, protocol: str, output: str) -> None:
    """Print the address at which a container's port is published.

    \b
    Examples:
      steer compose port web 80
    """
    ports = selection.read(lambda client: published_ports(selection, client))
    addresses = [published.address for published in ports if published[:3] == (service, container_port, protocol)]
    if not addresses:
        selection.check_services([service], selection.read(selection.services))
        raise click.ClickException(f"port {container_port}/{protocol} of service {service} is not published")
    print_outcome(output, {"address": addresses[0]}, addresses[0])
