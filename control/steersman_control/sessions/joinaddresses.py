"""What a joining host must know about the cluster's addresses, in case NAT separates them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from steersman_common.network.ipfamilies import host_of, host_port, is_private
from steersman_common.network.nat import Addresses

MAX_SAMPLE: Final = 50


def external_members(members: Sequence[str], nodes: Iterable[Addresses]) -> list[str]:
    """Return the members' gRPC addresses at the external addresses of their hosts."""
    external = {node.internal: node.external for node in nodes if node.external and not node.observed}
    return [
        host_port(external[host_of(member)], member.rpartition(":")[2])
        for member in members
        if host_of(member) in external
    ]


def sample(nodes: Iterable[Addresses]) -> list[Addresses]:
    """Return one node for each way in which nodes are connected."""
    kinds = {(node.observed, is_private(node.internal), bool(node.external)): node for node in nodes if node.internal}
    return list(kinds.values())[:MAX_SAMPLE]
