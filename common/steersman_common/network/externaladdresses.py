"""Nodes' external addresses: which ports a node serves there, and which addresses a status lists. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final

from steersman.types.core import NodeAddress
from steersman_common.network.ipfamilies import canonical, is_private
from steersman_common.nodes.conditionfields import ConditionFields

ENABLED: Final = "steersman.io/external-addresses"  # a setting of kube-system
MAX_PORTS: Final = 256  # per node, because every node has a rule for each


class ExternalPorts(ConditionFields, frozen=True):
    """The ports of a node's Ingress proxy and its pods' host ports, such as "80/TCP".

    Only a node with an external address has this condition. Other nodes cannot see its pods.
    """

    TYPE: ClassVar[str] = "ExternalPorts"

    ports: tuple[str, ...]

    @property
    def message(self) -> str:
        return ", ".join(self.ports)


def public_addresses(addresses: Iterable[NodeAddress]) -> frozenset[str]:
    """Return a node's addresses that are meant for clients outside: the external one, and any that is not private.

    A node in a home network often has a global IPv6 address too. That alone does not make it a public node.
    """
    valid = [entry for entry in addresses if canonical(entry.address)]
    external = [entry.address for entry in valid if entry.type == "ExternalIP"]
    internal = [entry.address for entry in valid if entry.type == "InternalIP"]
    if not external and all(map(is_private, internal[:1])):
        return frozenset()
    return frozenset((*external, *(address for address in internal if not is_private(address))))
