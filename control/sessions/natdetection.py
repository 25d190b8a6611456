"""What the members can tell about NAT: where a node's session comes from, and what a joining host must know. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from steersman.v1 import node_pb2
from steersman_common.network.ipfamilies import canonical, host_of, host_port, is_private
from steersman_common.network.nat import Addresses

MAX_SAMPLE: Final = 50


def observed_address(hello: node_pb2.Hello, source: str, members: Collection[str]) -> str:
    """Return the address that NAT gives a node's connections, or "" if there is no sign of NAT."""
    source = canonical(source)
    if not source or not hello.host_addresses or source in hello.host_addresses:
        return ""
    may_be_proxy = hello.dialled not in members and is_private(source)  # such as a load balancer for the API
    return "" if may_be_proxy or ipaddress.ip_address(source).is_loopback else source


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
