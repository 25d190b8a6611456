"""Assigns ports to listeners on the nodes' proxies.

Gateways at the shared address compete for ports with each other and with Ingresses: a port carries HTTP, or TLS, or the
connections of one TCP or UDP listener. A Gateway with its own address gets proxy ports that nothing else uses.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman_common.network.holders import holders_first
from steersman_common.network.nodebalancer import RESERVED_PORTS
from steersman_control.ingress.gateway.addresses import PROXY_PORTS, OwnAddress, free_proxy_port
from steersman_control.ingress.gateway.listeners import PORT_PROTOCOLS, ListenerState
from steersman_control.ingress.gateway.references import Problem

RESERVED: Final = RESERVED_PORTS | {53}  # a proxy listens on all addresses, including that of the cluster's DNS
CHALLENGE_PORT: Final = ("TCP", 80)  # where an ACME CA validates host names
# A TCP listener on one of these ports would answer for the hosts that are served on the other.
OTHER_WEB_PORT: Final = {"TCP/80": "TCP/443", "TCP/443": "TCP/80"}

Claims = dict[tuple[str, int], str]  # (transport, port) -> protocol


@dataclass(slots=True)
class Assignment:
    """The result of assigning ports to listeners.

    Attributes:
        holders: the first listener on each shared port, such as "TCP/443".
        conflicts: listeners that did not get their port, each with a listener of another namespace that has it.
        proxy_ports: the proxy ports of Gateways with their own address, by `OwnAddress.port_key`.
    """

    holders: dict[str, ListenerState] = field(default_factory=dict)
    conflicts: list[tuple[ListenerState, ListenerState]] = field(default_factory=list)
    proxy_ports: dict[str, int] = field(default_factory=dict)

    @property
    def users(self) -> dict[str, str]:
        """The `ListenerState.port_user` of each shared port."""
        return {name: entry.port_user for name, entry in self.holders.items()}


def assign(
    listeners: Sequence[ListenerState],
    ingress_ports: Claims,
    previous_users: Mapping[str, str],
    previous_proxy_ports: Mapping[str, int],
) -> Assignment:
    """Assign ports, and refuse the listeners that get none. A port's previous users keep it."""
    needed = _needed_proxy_ports(listeners)
    assignment = Assignment(
        proxy_ports={key: previous_proxy_ports[key] for key in needed if key in previous_proxy_ports}
    )
    taken = set(assignment.proxy_ports.values())
    claims = dict(ingress_ports)
    _share([entry for entry in listeners if entry.own is None], claims, taken, previous_users, assignment)
    taken |= {number for _, number in claims}
    for key, (own_address, port) in needed.items():
        if (number := assignment.proxy_ports.get(key) or free_proxy_port(key, taken)) is not None:
            own_address.proxy_ports[port] = assignment.proxy_ports[key] = number
            taken.add(number)
    for entry in listeners:
        if entry.own is not None and (entry.transport, entry.listener.port) not in entry.own.proxy_ports:
            message = f"all {len(PROXY_PORTS)} proxy ports for Gateways with their own address are in use"
            entry.refused = Problem("PortUnavailable", message)
    return assignment


def _needed_proxy_ports(listeners: Iterable[ListenerState]) -> dict[str, tuple[OwnAddress, tuple[str, int]]]:
    """Return the ports that need a proxy port, by `OwnAddress.port_key`.

    Invalid listeners get ports too, so that their Gateway keeps its Service and its address.
    """
    needed = {}
    for entry in listeners:
        if (own_address := entry.own) is not None:
            own_address.listening.add(listener_port := (entry.transport, entry.listener.port))
            for port in (listener_port, CHALLENGE_PORT) if entry.terminates else (listener_port,):
                needed[own_address.port_key(*port)] = own_address, port
    return needed


def _share(
    listeners: Sequence[ListenerState],
    claims: Claims,
    proxy_ports: Collection[int],
    previous_users: Mapping[str, str],
    assignment: Assignment,
) -> None:
    """Assign the ports of the shared address, previous users first, and record conflicts between namespaces."""
    valid = [entry for entry in listeners if entry.is_valid]
    with_hosts: dict[str, set[str]] = {}  # the namespaces that serve host names, by port

    def is_holder(entry: ListenerState) -> bool:
        return previous_users.get(entry.port_name) == entry.port_user

    for entry in holders_first(valid, lambda entry: 0 if is_holder(entry) else None):
        is_tcp, other_port = entry.listener.protocol == "TCP", OTHER_WEB_PORT.get(entry.port_name, "")
        if is_tcp and not is_holder(entry) and with_hosts.get(other_port, set()) - {entry.owner.namespace}:
            message = f"port {entry.listener.port} is kept for the hosts that another namespace serves on {other_port}"
            entry.refused = Problem("PortUnavailable", message)
            continue
        _claim(entry, claims, proxy_ports)
        if entry.refused is None and not is_tcp:
            with_hosts.setdefault(entry.port_name, set()).add(entry.owner.namespace)
    for entry in valid:
        if entry.refused is None:
            assignment.holders.setdefault(entry.port_name, entry)
    for entry in valid:
        holder = assignment.holders.get(entry.port_name)
        if entry.refused is not None and holder is not None and holder.owner.namespace != entry.owner.namespace:
            assignment.conflicts.append((entry, holder))


def _claim(entry: ListenerState, claims: Claims, proxy_ports: Collection[int]) -> None:
    """Claim a listener's port, or refuse the listener if the port is reserved or in use."""
    number = entry.listener.port
    port, protocol = (entry.transport, number), PORT_PROTOCOLS[entry.listener.protocol]
    if number in RESERVED:
        entry.refused = Problem("PortUnavailable", f"port {number} is reserved on the cluster's hosts")
    elif number in proxy_ports or (port in claims and (claims[port] != protocol or protocol in ("tcp", "udp"))):
        entry.refused = Problem("PortUnavailable", f"port {number} is in use by another Gateway or Ingress")
    else:
        claims[port] = protocol
