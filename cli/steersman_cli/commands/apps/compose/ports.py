"""Lists the addresses of a project's published ports, for `up`, `ps` and `port`."""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.types import Service
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.compose.conversion import _portnames
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.releases import _ports
from steersman_cli.compose.releases._states import POLL_S
from steersman_cli.framework.output import print_line, print_warnings
from steersman_common.network.ipfamilies import host_port
from steersman_common.network.nodebalancer import SERVED, condition_of

STATUS_POLLS: Final = 15  # a Service's status follows its pods within moments


class PublishedPort(NamedTuple):
    """A container port of a service, and an address at which it is published."""

    service: str
    target: int | None
    protocol: str
    address: str

    def __str__(self) -> str:
        if self.protocol == "tcp":
            return f"{self.service}: http://{self.address}"
        return f"{self.service}: {self.address}/{self.protocol}"


class _Listing(NamedTuple):
    """The ports that answer, and why others do not. If it `may_lag`, a status may not show a container yet."""

    ports: list[PublishedPort]
    problems: list[str]
    may_lag: bool


async def published_ports(selection: Selection, client: Reads) -> list[PublishedPort]:
    """Return each published port with each address at which it answers."""
    return (await _listing(selection, client)).ports


async def print_published_ports(selection: Selection, client: Reads) -> None:
    """Print the addresses of services that have just started, and warn about the ports that answer nowhere."""
    for _ in range(STATUS_POLLS):
        listing = await _listing(selection, client)
        if not listing.may_lag:
            break
        await asyncio.sleep(POLL_S)
    for port in listing.ports:
        print_line(str(port))
    print_warnings(listing.problems)


async def _listing(selection: Selection, client: Reads) -> _Listing:
    labels = f"{PROJECT}={selection.project_name}"
    listed = await client.list("services", selection.namespace, labels=labels, fields="spec.type=LoadBalancer")
    balancers = [(document, Service.from_dict(document)) for document in listed]
    containers, nodes = [], _ports.Nodes(None, ())
    if any(_ports.is_tied_to_nodes(balancer) for _, balancer in balancers):
        containers = await selection.containers(client)
        nodes = await _ports.read_nodes(client, containers)
    ports, problems, may_lag = [], [], False
    for document, balancer in balancers:
        if (name := balancer.spec.selector.get(SERVICE)) is None:
            continue
        running_on = _ports.nodes_of(containers, name)
        entries = _ports.answering(balancer, running_on, nodes)
        for entry in entries:
            granted = {(port.port, port.protocol) for port in entry.ports}  # an entry without ports has them all
            for port in document["spec"]["ports"]:
                if not granted or (port["port"], port["protocol"]) in granted:
                    ports.append(_published_port(name, port, entry.ip or entry.hostname))
        condition = condition_of(balancer)
        if condition is not None and condition.reason != SERVED:
            problems.append(f"service {name}: {condition.message}")
        elif _ports.is_tied_to_nodes(balancer) and running_on and not entries:
            may_lag = True
            problems.append(
                f"service {name}: its published ports do not answer on {' or '.join(running_on)}, where it runs. "
                "See `steer compose ps`, and check that the node is not excluded from load balancers"
            )
    return _Listing(ports, problems, may_lag)


def _published_port(service: str, port: Document, host: str) -> PublishedPort:
    return PublishedPort(service, _portnames.number_of(port), port["protocol"].lower(), host_port(host, port["port"]))
