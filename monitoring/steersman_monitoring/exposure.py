"""Decides who can reach the servers of Ansible's monitoring host, none of which has TLS. Pure.

Grafana and the gateway take passwords, and Prometheus takes none. So by default, none of them answers the internet.
"""

from __future__ import annotations

from typing import Final

import msgspec

from steersman_common.network.ipfamilies import PRIVATE_RANGES, canonical, host_of, host_port, is_private
from steersman_monitoring.gateway import EVERYONE

GRAFANA_PORT: Final = 3000
LOOPBACK: Final = "127.0.0.1"
WILDCARDS: Final = ("0.0.0.0", "::")


class ExposureError(Exception):
    """The owner has to make a choice in the inventory."""


class Request(msgspec.Struct, frozen=True):
    """The inventory's settings for the monitoring host, and its facts.

    Attributes:
        addresses: those of its interfaces.
        other_hosts: the addresses of the control hosts and nodes that are not this host.
        grafana_sockets: the ADDRESS:PORT of each socket on which an installed Grafana listens.
        filters_addresses: whether its systemd enforces IPAddressDeny.
        has_autoscaler_file: whether the members query Prometheus' own port, as a file tells them to.
    """

    address: str
    client_address: str
    addresses: list[str]
    other_hosts: list[str]
    pod_ranges: list[str]
    grafana_sockets: list[str]
    filters_addresses: bool
    has_autoscaler_file: bool
    grafana_address: str
    clients: list[str]
    allow_clear_text: bool


class Exposure(msgspec.Struct, frozen=True):
    """Where the servers listen.

    Attributes:
        grafana_address: None if Grafana's own configuration decides.
        grafana_local_url: for requests from the host itself.
        grafana_url: for browsers, or None if they need a tunnel.
        gateway_clients: the networks that the gateway answers.
    """

    grafana_address: str | None
    grafana_local_url: str
    grafana_url: str | None
    gateway_clients: list[str]
    prometheus_is_local: bool


def decide(request: Request) -> Exposure:
    """Raises ExposureError."""
    listen = _grafana_address(request)
    if listen is None or listen in WILDCARDS:
        local, for_browsers = LOOPBACK, request.client_address
    else:
        local = for_browsers = listen
    url = None if _is_loopback(for_browsers) else _url(for_browsers)
    return Exposure(listen, _url(local), url, _gateway_clients(request), _prometheus_is_local(request))


def _url(address: str) -> str:
    return f"http://{host_port(address, GRAFANA_PORT)}"


def _is_public(address: str) -> bool:
    """A host name may stand for any address."""
    return not (canonical(address) and is_private(address))


def _is_loopback(address: str) -> bool:
    return address.removeprefix("::ffff:").startswith("127.") or address == "::1"


def _grafana_address(request: Request) -> str | None:
    if request.grafana_address:
        if not canonical(request.grafana_address):
            raise ExposureError(f"monitoring_grafana_address is {request.grafana_address!r}, which is no IP address")
        return canonical(request.grafana_address)
    public = next(filter(_is_public, (request.client_address, request.address, *request.addresses)), None)
    if public is None:
        return None
    if sockets := [socket for socket in request.grafana_sockets if not _is_loopback(host_of(socket))]:
        raise ExposureError(
            f"Grafana listens at {sockets[0]}, and this host has the public address {public}, where Grafana would take "
            f"its password over plain HTTP. Set monitoring_grafana_address in the inventory: to {LOOPBACK} for an SSH "
            "tunnel or your own proxy, to a private address of this host, or to 0.0.0.0 to answer everyone"
        )
    return LOOPBACK


def _gateway_clients(request: Request) -> list[str]:
    if request.allow_clear_text:
        return list(EVERYONE)
    if request.other_hosts and (public := next(filter(_is_public, (request.address, *request.other_hosts)), None)):
        raise ExposureError(
            f"the cluster would send Prometheus' password and get its metrics in clear text, and {public} is a public "
            "address. Give the hosts private addresses, or empty the group monitoring and run `steer monitoring install`. "
            "To accept clear text, set `steersman_allow_clear_text: true` in the inventory"
        )
    return [*PRIVATE_RANGES, "127.0.0.0/8", "::1", request.address, *request.pod_ranges]


def _prometheus_is_local(request: Request) -> bool:
    if request.filters_addresses or EVERYONE[0] in request.clients:
        return False
    if request.clients or request.has_autoscaler_file:
        wanted_by = "monitoring_clients" if request.clients else "the control hosts, which have an autoscaler.yaml"
        raise ExposureError(
            f"systemd cannot limit Prometheus' port to {wanted_by}, because that needs cgroup v2 with BPF. Boot this host "
            f"with cgroup v2. If your own firewall protects port 9090, add {EVERYONE[0]} to monitoring_clients"
        )
    return True
