"""Judges, before a host is changed, whether its pods could reach those of the other nodes. Pure.

The evidence is measured: the source address that the leader has seen, and whether a member answers at its own address.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from steersman.v1 import node_pb2
from steersman_common.network import nat
from steersman_common.network.ipfamilies import host_of, is_private, parse_network
from steersman_common.network.nat import Addresses
from steersman_installer.host import InstallError

MANUAL: Final = 'See "Networks" in the manual'


@dataclass(frozen=True, slots=True)
class Situation:
    """A joining host, and what the leader has told it.

    Attributes:
        gateway: if no member answers at its own address, the IP address at which one does.
    """

    own: Addresses
    offer: node_pb2.PrepareJoinResponse
    gateway: str = ""

    @property
    def nodes(self) -> list[Addresses]:
        """The other nodes. Those in the members' network are as unreachable as the members."""
        nodes = [Addresses(node.name, node.internal, node.external, node.observed) for node in self.offer.nodes]
        return [
            node._replace(observed=node.external or self.gateway)
            if self.gateway and not node.observed and is_private(node.internal)
            else node
            for node in nodes
        ]

    @property
    def is_allowed_source(self) -> bool:
        """Whether the administrator has admitted this host's translated address, as for NAT in one direction only."""
        allowed = map(parse_network, self.offer.protection.allowed_sources)
        return bool(self.own.observed) and any(ip_address(self.own.observed) in network for network in allowed)


def check_node(situation: Situation, *, is_installed: bool) -> list[str]:
    """Return warnings about a host that is to run pods. Raises InstallError if it would have no pod network."""
    own, encrypted = situation.own, situation.offer.protection.encrypt
    is_cause = bool(situation.gateway) or (bool(own.observed) and not situation.is_allowed_source)
    # Two hosts that reach the members through different public addresses may still share a network.
    doubtful = {node.name for node in situation.offer.nodes if node.observed}
    warnings = []
    for node in situation.nodes:
        obstacle = nat.obstacle_between(own, node, encrypted=encrypted)
        if obstacle is None or (encrypted and (own.external or node.external)):
            continue
        if not encrypted and is_cause and node.name not in doubtful and not is_installed:
            raise InstallError(
                f"cannot join, and nothing was changed: {obstacle.cause}. To join, {obstacle.fix}. Then repeat this "
                f"command. {_firewall_advice(situation)}{MANUAL}"
            )
        warnings.append(
            f"pods may not reach each other between {own.name} and {node.name}: {obstacle.cause}. If so, {obstacle.fix}"
        )
    return warnings


def _firewall_advice(situation: Situation) -> str:
    if not situation.gateway:
        return ""
    members = ", ".join(map(host_of, situation.offer.members))
    return f"If only a firewall keeps this host from {members}, allow TCP ports 6443, 7443 and 7445 to those addresses instead. "


def check_member(situation: Situation) -> None:
    """Raises InstallError if NAT separates a new control host from the others, because Raft connects in both directions."""
    own, members = situation.own, map(host_of, situation.offer.members)
    if situation.gateway:
        cause = (
            f"the control hosts answer at {situation.gateway}, but not at their own addresses ({', '.join(members)})"
        )
    elif own.observed and is_private(own.internal) and not is_private(own.observed):
        cause = f"this host has the address {own.internal}, but its connections arrive from {own.observed}"
    else:
        return
    raise InstallError(
        f"cannot join as a control host, and nothing was changed: {cause}. Control hosts cannot be separated by NAT or "
        f"a firewall. Join as a node, or connect the hosts with a VPN and make its addresses their --address. {MANUAL}"
    )
