"""Converts a Compose project's service names and published ports to Services. `_isolation` converts its networks."""

from __future__ import annotations

import hashlib
import ipaddress
import re
from collections.abc import Iterable
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _isolation
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion._isolation import Labelled
from steersman_cli.compose.conversion._names import address_name, published_name
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.network.virtualaddresses import ADDRESS_OF, PLACEHOLDER_PORT
from steersman_common.text import shell

GROUP_PREFIX: Final = "compose-"  # prefix of the DNS groups that represent shared networks
_GROUP_LENGTH: Final = 45  # the rest of a label's 63 characters
# Options of Docker's bridge driver. Other options and values restrict who can connect.
_HARMLESS_OPTIONS: Final = ("bridge.name", "driver.mtu")
_DEFAULT_OPTIONS: Final = {
    "bridge.enable_icc": "true",
    "bridge.enable_ip_masquerade": "true",
    "bridge.host_binding_ipv4": "0.0.0.0",
}
MAX_EXPOSED_PORTS: Final = 100  # with more, a Service would need several EndpointSlices for each pod
_EXPOSED: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/(TCP|UDP|SCTP))?")
_ASSIGNED_PORTS: Final = range(61000, 65536)  # above the ports that Linux gives to outgoing connections


def links(project: Document) -> dict[str, list[str]]:
    """The aliases that `links` (such as `db:database`) give to each service."""
    aliases: dict[str, list[str]] = {}
    for service in (project.get("services") or {}).values():
        for link in service.get("links") or ():
            other, _, alias = link.partition(":")
            aliases.setdefault(other, []).append(alias or other)
    return aliases


def names(name: str, service: Document, linked: Iterable[str] = ()) -> list[str]:
    """The names of a service's headless Services: its own name, its network aliases and its link aliases."""
    return list(dict.fromkeys(map(object_name, docker_names(name, service, linked))))


def docker_names(name: str, service: Document, linked: Iterable[str] = ()) -> list[str]:
    """The names by which Docker's DNS server knows a service, in lower case."""
    aliases = [
        alias for network in (service.get("networks") or {}).values() for alias in (network or {}).get("aliases") or ()
    ]
    known = [name, *aliases, *linked, service.get("container_name") or "", service.get("hostname") or ""]
    return list(dict.fromkeys(alias.lower() for alias in known if alias))


def headless_services(
    name: str, service: Document, linked: Iterable[str], selector: Document, labelled: Labelled
) -> list[Document]:
    """Build a headless Service for each name. As in Docker, all ports are reachable, even before health checks pass."""
    services = []
    for service_name in names(name, service, linked):
        headless = labelled("v1", "Service", service_name)
        headless["spec"] = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": selector}
        if ports := _exposed_ports(service)[:MAX_EXPOSED_PORTS]:
            headless["spec"]["ports"] = [
                {"name": f"{protocol.lower()}-{port}", "port": port, "protocol": protocol} for port, protocol in ports
            ]
        services.append(headless)
    return services


def has_virtual_address(service: Document) -> bool:
    """Whether the names of a service that keeps running resolve to one lasting address, instead of its containers'."""
    is_round_robin = (service.get("deploy") or {}).get("endpoint_mode") == "dnsrr"
    return service.get("network_mode") not in ("host", "none") and not is_round_robin


def virtual_address(name: str, headless: Iterable[Document], selector: Document, labelled: Labelled) -> Document:
    """Build the Service whose cluster IP is the address of these headless Services' names, on all ports."""
    address = labelled("v1", "Service", address_name(name))
    address["metadata"]["annotations"] = {ADDRESS_OF: ",".join(service["metadata"]["name"] for service in headless)}
    address["spec"] = {"selector": selector, "ports": [dict(PLACEHOLDER_PORT)]}
    return address


def _exposed_ports(service: Document) -> list[tuple[int, str]]:
    """Return the number and protocol of the ports in `expose`, by which an Ingress can name them."""
    ports: dict[tuple[int, str], None] = {}
    for entry in service.get("expose") or ():
        if match := _EXPOSED.fullmatch(str(entry).upper()):
            first, last = int(match[1]), int(match[2] or match[1])
            numbers = range(max(first, 1), min(last, 65535) + 1)[: MAX_EXPOSED_PORTS + 1]
            ports |= dict.fromkeys((number, match[3] or "TCP") for number in numbers)
    return list(ports)


def published(name: str, service: Document, selector: Document, labelled: Labelled, *, local: bool) -> Document | None:
    """Build the LoadBalancer Service for a service's published ports, or return None if it has none."""
    balancer = labelled("v1", "Service", published_name(name))
    ports: dict[tuple[int, str], Document] = {}
    for number, port in enumerate(service.get("ports") or ()):
        if _is_loopback(port) and not local:
            continue
        target, protocol = int(port["target"]), port.get("protocol", "tcp").upper()
        host_port = int(str(port.get("published") or 0).partition("-")[0])
        host_port = host_port or _assigned_port(f"{balancer['metadata']['namespace']}/{name}", number)
        fields = {"name": f"port-{number}", "port": host_port, "targetPort": target, "protocol": protocol}
        ports.setdefault((host_port, protocol), fields)  # a file may name a port for IPv4 and for IPv6
    if not ports:
        return None
    balancer["spec"] = {"type": "LoadBalancer", "selector": selector, "ports": [*ports.values()]}
    if local:
        balancer["spec"]["loadBalancerIP"] = "127.0.0.1"
    else:
        balancer["spec"]["externalTrafficPolicy"] = "Local"  # as with Docker, the container sees the client's address
    return balancer


def _assigned_port(service: str, number: int) -> int:
    """Choose a host port for an entry without one. The port looks random, as in Docker, but is the same at every `up`."""
    start = int.from_bytes(hashlib.sha256(service.encode()).digest()[:4])
    return _ASSIGNED_PORTS[(start + number) % len(_ASSIGNED_PORTS)]


def _is_loopback(port: Document) -> bool:
    return bool(port.get("host_ip")) and ipaddress.ip_address(port["host_ip"].strip("[]")).is_loopback


def check_service(service: Document, notes: Notes, *, local: bool) -> None:
    """Warn about the ports and network settings of a service that work differently than with Docker."""
    for port in service.get("ports") or ():
        address = port.get("host_ip", "")
        if _is_loopback(port) and not local:
            forward = shell.shell_command(
                "steer -n PROJECT port-forward deploy/{} {}:{}",
                object_name(notes.service),
                port.get("published", ""),
                port["target"],
            )
            notes.leave_out(
                f"a port on {address} is not published, because a load balancer would make it public; "
                f"reach it with `{forward}`",
                "ports",
            )
        elif address.strip("[]") not in ("", "0.0.0.0", "::", "127.0.0.1"):
            actual = "127.0.0.1" if local else "the load balancer's address"
            notes.change(f"the port is published on {actual}, not on {address}", "ports", unsafe=not local)
    if len(_exposed_ports(service)) > MAX_EXPOSED_PORTS:
        notes.change(f"containers reach all these ports, but an Ingress only the first {MAX_EXPOSED_PORTS}", "expose")
    if service.get("network_mode") == "host":
        difference = (
            "the service uses a lab node's network. The ports that it listens on answer on this machine's localhost, "
            "but `localhost` in the container is the node"
            if local
            else "the service uses the network of the node that runs it"
        )
        notes.change(difference, "network_mode")


def check_network(network: Document, notes: Notes) -> None:
    """Warn about the settings of a network that work differently than with Docker."""
    if network.get("external") and network.get("name") in ("host", "none"):
        notes.leave_out(f"write `network_mode: {network['name']}` in the services", "name", unsafe=True)
    for name, value in (network.get("driver_opts") or {}).items():
        option = name.removeprefix("com.docker.network.")
        is_harmless = option in _HARMLESS_OPTIONS or _DEFAULT_OPTIONS.get(option) == str(value).lower()
        notes.leave_out("all services use the cluster's pod network", "driver_opts", name, unsafe=not is_harmless)


def dns_groups(project: Document, networks: Iterable[str]) -> dict[str, str]:
    """The DNS group of each network that other projects can join."""
    groups = {key: object_name(name) for key, name in _isolation.shared_networks(project, networks).items()}
    return {
        key: GROUP_PREFIX
        + (name if len(name) <= _GROUP_LENGTH else hashlib.sha256(name.encode()).hexdigest()[:_GROUP_LENGTH])
        for key, name in groups.items()
    }


def shared_aliases(project: Document, name: str, service: Document, container_names: Iterable[str]) -> list[str]:
    """The DNS aliases by which other projects know a service. A network's aliases apply only on that network."""
    networks = service.get("networks") or {}
    return [
        f"{group}/{alias}"
        for key, group in dns_groups(project, networks).items()
        for alias in docker_names(name, service | {"networks": {key: networks[key]}}, container_names)
    ]


def published_ports_policy(name: str, service: Document, selector: Document, labelled: Labelled) -> Document | None:
    """Return the NetworkPolicy that admits all traffic to a service's published ports, or None if it publishes none."""
    ports = [
        {"port": int(port["target"]), "protocol": port.get("protocol", "tcp").upper()}
        for port in service.get("ports") or ()
    ]
    if not ports:
        return None
    policy = labelled("networking.k8s.io/v1", "NetworkPolicy", published_name(name))
    policy["spec"] = {
        "podSelector": {"matchLabels": selector},
        "policyTypes": ["Ingress"],
        "ingress": [{"ports": ports}],
    }
    return policy
