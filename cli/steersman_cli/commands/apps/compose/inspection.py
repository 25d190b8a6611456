"""`compose ps`, `ls`, `port`, `config` and `convert`: commands that change nothing."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import NamedTuple

import click

from steersman.client import AsyncClient
from steersman.config import ConfigError
from steersman_cli.commands.apps.compose import findings
from steersman_cli.commands.apps.compose.invocation import Invocation, converted
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE, object_name
from steersman_cli.compose.releases import _publication, _states
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_line,
    print_outcome,
    print_rows,
    print_warnings,
)
from steersman_cli.framework.yamltext import yaml_text
from steersman_common.notfound import ignoring

listing_format_option = click.option(
    "-o",
    "--output",
    "--format",
    "output",
    type=click.Choice(["text", "table", *DATA_FORMATS]),
    default="text",
    show_default=True,
    help="Output format.",
)


class PublishedPort(NamedTuple):
    """A container port of a service, and the address at which it is published."""

    service: str
    target: int
    protocol: str
    address: str

    def __str__(self) -> str:
        return (
            f"{self.service}: http://{self.address}"
            if self.protocol == "tcp"
            else f"{self.service}: {self.address}/{self.protocol}"
        )


async def published_ports(invocation: Invocation, client: AsyncClient) -> list[PublishedPort]:
    """The published ports that have an address."""
    ports = []
    for service in await invocation.remover(client).objects("services"):
        spec, balancer = service["spec"], (service.get("status") or {}).get("loadBalancer") or {}
        if SERVICE not in spec["selector"]:
            continue
        for ingress in balancer.get("ingress", [])[:1]:
            host = ingress.get("ip") or ingress.get("hostname")
            ports += [
                PublishedPort(
                    spec["selector"][SERVICE], port["targetPort"], port["protocol"].lower(), f"{host}:{port['port']}"
                )
                for port in spec["ports"]
            ]
    return ports


@click.command()
@click.argument("services", nargs=-1)
@click.option("-a", "--all", "everything", is_flag=True, help="Also list stopped containers, and those from `run`.")
@click.option(
    "--status",
    "states",
    multiple=True,
    type=click.Choice(["created", "running", "restarting", "exited", "removing"]),
    help="List only containers in this state. Can be repeated.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the pods.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@listing_format_option
@click.pass_obj
def ps(
    invocation: Invocation,
    services: tuple[str, ...],
    everything: bool,
    states: tuple[str, ...],
    quiet: bool,
    only_services: bool,
    output: str,
) -> None:
    """List the services' containers.

    \b
    Examples:
      steer compose ps
      steer compose ps --all
    """
    invocation.select(services)

    async def work(client: AsyncClient) -> tuple[list[dict[str, str]], list[tuple[str, str]]]:
        containers = await invocation.containers(client)
        existing = await invocation.remover(client).services()
        exited = {pod: (name, code) for name, service in existing.items() for pod, code in service.exited.items()}
        containers = [each for each in containers if not (each.pod.deleting and each.pod.name in exited)]
        present = {container.pod.name for container in containers}
        rows = [
            {
                "name": container.pod.name,
                "service": container.service,
                "status": container.summary_among(containers),
                "node": container.pod.spec.node_name or "-",
                "state": container.state,
            }
            for container in containers
            if everything or not container.is_one_off
        ]
        rows += [
            {"name": "-", "service": name, "status": "exited (stopped)", "node": "-", "state": "exited"}
            for name, service in existing.items()
            if service.is_stopped and not service.containers and not service.exited
        ]
        rows += [
            {"name": "-", "service": name, "status": f"exited ({code})", "node": "-", "state": "exited"}
            for pod, (name, code) in exited.items()
            if pod not in present
        ]
        lines = [(port.service, str(port)) for port in await published_ports(invocation, client)]
        lines += [(name, f"{name}: {url}") for name, url in await _publication.urls(invocation.remover(client))]
        return rows, lines

    rows, lines = invocation.run(work)
    states = states or (() if everything else ("created", "running", "restarting"))
    rows = [
        row for row in rows if (not services or row["service"] in services) and (not states or row["state"] in states)
    ]
    rows.sort(key=lambda row: row["service"])
    published = [line for name, line in lines if any(row["service"] == name for row in rows)]
    if output in DATA_FORMATS:
        print_data(output, {"containers": rows, "published": published})
    elif quiet or only_services:
        for name in dict.fromkeys(row["service" if only_services else "name"] for row in rows):
            if name != "-":
                print_line(name)
    else:
        columns = ("name", "service", "status", "node")
        print_rows([[column.upper() for column in columns], *([row[column] for column in columns] for row in rows)])
        for line in published:
            print_line(line)


@click.command()
@click.option("-a", "--all", "everything", is_flag=True, help="Also list projects whose services are all stopped.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the projects.")
@listing_format_option
@click.pass_obj
def ls(invocation: Invocation, everything: bool, quiet: bool, output: str) -> None:
    """List the Compose projects in the cluster.

    \b
    Examples:
      steer compose ls --all
    """
    session = invocation.session

    async def projects_in(client: AsyncClient, namespace: str) -> list[dict[str, str]]:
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
            services = (await _states.services(client, project_namespace, name)).values()
            counts = Counter(
                state
                for service in services
                for state in [container.state for container in service.containers] or ["exited"]
            )
            if everything or counts.keys() - {"exited"}:
                status = ", ".join(f"{state}({count})" for state, count in sorted(counts.items()))
                rows.append({"name": name, "namespace": project_namespace, "status": status, "files": project_files})
        return rows

    async def work(client: AsyncClient) -> list[dict[str, str]]:
        with ignoring("Forbidden"):
            return await projects_in(client, session.namespace if session.explicit_namespace else "")
        return await projects_in(client, session.namespace)

    rows = session.run(work)
    if output in DATA_FORMATS:
        print_data(output, {"projects": rows})
    elif quiet:
        for row in rows:
            print_line(row["name"])
    else:
        print_rows([["NAME", "NAMESPACE", "STATUS", "CONFIG FILES"], *([*row.values()] for row in rows)])


@click.command()
@click.argument("service")
@click.argument("container_port", type=int)
@click.option(
    "--protocol", type=click.Choice(["tcp", "udp"]), default="tcp", show_default=True, help="The port's protocol."
)
@format_option
@click.pass_obj
def port(invocation: Invocation, service: str, container_port: int, protocol: str, output: str) -> None:
    """Print the address at which a container's port is published.

    \b
    Examples:
      steer compose port web 80
    """
    invocation.select([service])
    ports = invocation.run(lambda client: published_ports(invocation, client))
    address = next(
        (published.address for published in ports if published[:3] == (service, container_port, protocol)), None
    )
    if address is None:
        raise click.ClickException(f"port {container_port}/{protocol} of service {service} is not published")
    print_outcome(output, {"address": address}, address)


@click.command()
@click.option("-q", "--quiet", is_flag=True, help="Only check the files.")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@format_option
@click.pass_obj
def config(invocation: Invocation, quiet: bool, only_services: bool, output: str) -> None:
    """Print the project with its files merged and its variables substituted.

    \b
    Examples:
      steer compose config
    """
    project = invocation.project
    if quiet:
        return
    if output == "json" or (output == "yaml" and only_services):
        print_data(output, list(project.services) if only_services else project.document)
    elif only_services:
        for name in project.services:
            print_line(name)
    else:
        # Escape $, so that the output is a valid Compose file.
        click.echo(yaml_text(project.document).replace("$", "$$"), nl=False)


@click.command()
@click.option(
    "--for",
    "target",
    type=click.Choice(["lab", "machines"]),
    help="The kind of cluster, which decides about bind mounts and ports.  [default: that of the current cluster, or machines]",
)
@format_option
@click.pass_obj
def convert(invocation: Invocation, target: str | None, output: str) -> None:
    """Print the project as Kubernetes manifests.

    This needs no cluster, and changes nothing.

    \b
    Examples:
      steer compose convert > manifests.yaml
      steer compose convert --for machines
    """
    project, local = invocation.project, target == "lab"
    with suppress(ConfigError):
        local = local or (target is None and invocation.is_local)
    namespace = invocation.session.namespace or object_name(project.name)
    conversion = converted(project, local=local, namespace=namespace, publish=True)
    findings.warn(project, conversion.findings)
    print_warnings(["the images were not read: mount a volume at each VOLUME whose data must outlive its container"])
    documents = conversion.documents
    if output in DATA_FORMATS:
        print_data(output, {"apiVersion": "v1", "kind": "List", "items": documents})
    else:
        click.echo("---\n".join(map(yaml_text, documents)), nl=False)
