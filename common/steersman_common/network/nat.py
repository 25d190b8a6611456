"""Where a node can be reached from beyond NAT, and why NAT keeps two nodes apart. Pure.

VXLAN needs both nodes' own addresses. WireGuard needs one reachable side: the other side connects, and keeps the NAT's
mapping open. Nodes behind the same NAT use their own addresses. Nothing relays packets for two nodes behind different
NATs.

Addresses show that there is NAT, but not which ports it forwards. So an `Obstacle` explains a path that has failed, and
never decides that one is down.

A cloud node counts as behind NAT too if it connects to a control host's public address. Its own address is then
unreachable from other networks, and so are its `hostNetwork` pods and its kubelet API.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from ipaddress import ip_address
from typing import Final, NamedTuple, Self

from steersman.types import Node
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.network.ipfamilies import canonical, family_of, is_private
from steersman_common.network.podencryption import WIREGUARD_PORTS

NOT_ENCRYPTED: Final = "NATWithoutEncryption"
DIFFERENT_NATS: Final = "DifferentNATs"
PORTS: Final = f"UDP ports {WIREGUARD_PORTS[0]} and {WIREGUARD_PORTS[1]}"
ENCRYPT: Final = (
    f"allow {PORTS} between the nodes in any external firewall, and turn on WireGuard with `steer cluster init "
    "--encrypt-pod-traffic` on each control host"
)


class Addresses(NamedTuple):
    """A node's addresses, all of one family.

    Attributes:
        internal: its own address.
        external: the address that its administrator has stated, or "".
        observed: the address from which its connections arrive at the members, or "" if the node has that itself.
    """

    name: str
    internal: str
    external: str = ""
    observed: str = ""

    @classmethod
    def of(cls, node: Node) -> Self:
        internal = canonical(node.internal_ip)
        family = family_of(internal)
        external = (canonical(entry.address) for entry in node.status.addresses if entry.type == "ExternalIP")
        observed = canonical(node.metadata.annotations.get(OBSERVED_ADDRESS, ""))
        return cls(node.name, internal, family.first(filter(None, external)), family.first(filter(None, [observed])))

    def endpoints(self, viewer: Addresses) -> tuple[str, ...]:
        """Return where another node may reach this one's tunnel, in the order in which to try.

        Without NAT between them, an outage of their private network must not move the traffic to the public one.
        Nodes that share a public address may still have a second NAT between them, so a stated address is tried.
        """
        if not _is_hidden(self, viewer) and not (self.observed and self.external):
            return (self.internal,)
        return tuple(dict.fromkeys(filter(None, (self.internal, self.external, self.observed))))


class Obstacle(NamedTuple):
    """Why two nodes cannot reach each other's pods."""

    reason: str
    cause: str
    fix: str


def observed_address(source: str, host_addresses: Collection[str], *, is_direct: bool) -> str:
    """Return the address that NAT gives a host's connections, or "" if there is no sign of NAT.

    `source` is what a member has seen. `is_direct` means that the host has connected to that member's own address.
    """
    source = canonical(source)
    if not source or not host_addresses or source in host_addresses:
        return ""
    may_be_proxy = not is_direct and is_private(source)  # such as a load balancer for the API
    return "" if may_be_proxy or ip_address(source).is_loopback else source


def public(nodes: Iterable[Addresses]) -> list[Addresses]:
    """Return the nodes whose own address is public, by name."""
    return sorted(node for node in nodes if node.internal and not is_private(node.internal))


def clear_text(nodes: Iterable[Addresses]) -> str:
    """Describe what a cluster without encryption exposes, or return "" if at most one node has a public address."""
    names = list(dict.fromkeys(node.name for node in public(nodes)))
    if len(names) < 2:
        return ""
    return f"pod traffic between public addresses, such as those of {names[0]} and {names[1]}, is not encrypted"


def obstacle(one: Node, other: Node, *, encrypted: bool) -> Obstacle | None:
    """Return how NAT explains a failed path between two nodes, or None if it does not."""
    return obstacle_between(Addresses.of(one), Addresses.of(other), encrypted=encrypted)


def obstacle_between(one: Addresses, other: Addresses, *, encrypted: bool) -> Obstacle | None:
    """See `obstacle`. The result does not depend on the order of the nodes."""
    if not (one.internal and other.internal):
        return None
    one, other = sorted((one, other))
    hidden = [node for node, viewer in ((one, other), (other, one)) if _is_hidden(node, viewer)]
    if not hidden:
        return None
    if not encrypted:
        cause = f"NAT separates {_describe(one)} from {_describe(other)}, and the VXLAN tunnel cannot cross it"
        return Obstacle(NOT_ENCRYPTED, cause, ENCRYPT)
    if len(hidden) == 1:
        return None
    if stated := next((node for node in hidden if node.external), None):
        fix = f"allow {PORTS} to {stated.name} at {stated.external}, or connect the nodes with a VPN"
    else:
        fix = (
            f"connect the nodes with a VPN, and make its addresses their --address. Or forward {PORTS} to one of "
            "them, and give it that public address as --node-external-ip"
        )
    return Obstacle(DIFFERENT_NATS, f"{_describe(one)} and {_describe(other)} are behind different NATs", fix)


def _is_hidden(node: Addresses, viewer: Addresses) -> bool:
    """Whether there is NAT in front of `node`, as seen from `viewer`."""
    if node.observed:
        return node.observed != viewer.observed
    # The node is in the members' network, or has a public address.
    if not is_private(node.internal):
        return False
    if viewer.observed:
        return not is_private(viewer.observed)
    return bool(node.external) and not is_private(viewer.internal)


def _describe(node: Addresses) -> str:
    outside = node.observed or node.external
    return (
        f"{node.name} ({node.internal}, seen from outside as {outside})"
        if outside
        else f"{node.name} ({node.internal})"
    )
