"""Names the container ports behind published ports and hosts. Pure.

A release may listen on another port than the one before. A Service that targets a name reaches each container on that
container's own number, so the old one keeps serving until the new one has proved good.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _portnames
from steersman_cli.compose.conversion._names import published_name
from steersman_cli.compose.conversion._xports import Host

MAX_NAMED_PORTS: Final = 32  # more come from a range, which would only bloat the pod
HOSTS_PORT: Final = "x-ports"


def name_targets(service: str, parts: Iterable[Document], hosts: Sequence[Host]) -> list[Document]:
    """Make a service's public Services target names, and return the container's ports with those names.

    A name says who connects, because that stays when the number changes. If all hosts lead to one port, they share
    a name, so that another host needs no new container.
    """
    first_hosts = {host.port: host.name + host.path.rstrip("/") for host in sorted(hosts, reverse=True)}
    container_ports = []
    for part in parts:
        if part["kind"] != "Service" or len(part["spec"]["ports"]) > MAX_NAMED_PORTS:
            continue
        for port in part["spec"]["ports"]:
            protocol = port.get("protocol", "TCP")
            number = port.get("targetPort", port["port"])
            if part["metadata"]["name"] == published_name(service):
                name = f"{protocol.lower()}-{port['port']}"
                port["name"] += f"{_portnames.BEFORE_NUMBER}{number}"
            elif len(first_hosts) == 1:
                name = HOSTS_PORT
            else:
                name = f"{HOSTS_PORT}-{_binds.digest(first_hosts[port['port']])}"
            container_ports.append({"name": name, "containerPort": number, "protocol": protocol})
            port["targetPort"] = name
    return container_ports
