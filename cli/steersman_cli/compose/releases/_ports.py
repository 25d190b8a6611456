"""Finds the addresses at which published ports answer.

A container sees its client's address only if the connection arrives at its own node. So without an address pool, a
port answers only at the addresses of the nodes that run the service.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from steersman._client.reads import Reads
from steersman.types import Node, Pod, Service
from steersman.types.core import LoadBalancerIngress
from steersman_cli.compose.releases._states import Container
from steersman_common.network.ipfamilies import canonical
from steersman_common.network.nodebalancer import condition_of
from steersman_common.notfound import ignoring
from steersman_common.wellknown import HOSTNAME


@dataclass(frozen=True, slots=True)
class Nodes:
    """What a user may know about the nodes. `listed` is None for one who may not list them."""

    listed: Mapping[str, Node] | None
    pods: Sequence[Pod]

    def addresses(self, names: Iterable[str]) -> set[str]:
        """Return the known addresses of some nodes. A pod shows only its node's internal address."""
        names = set(names)
        addresses = {pod.status.host_ip for pod in self.pods if pod.spec.node_name in names}
        for name, node in (self.listed or {}).items():
            if name in names:
                addresses.update(entry.address for entry in node.status.addresses)
        return set(filter(None, map(canonical, addresses)))

    def hostname(self, name: str) -> str:
        """Return the value by which a constraint names a node."""
        node = (self.listed or {}).get(name)
        return node.metadata.labels.get(HOSTNAME, name) if node else name


async def read_nodes(client: Reads, containers: Iterable[Container]) -> Nodes:
    listed = None
    with ignoring("Forbidden"):
        listed = {node["metadata"]["name"]: Node.from_dict(node) for node in await client.list("nodes")}
    return Nodes(listed, [container.pod for container in containers])


def nodes_of(containers: Iterable[Container], service: str) -> list[str]:
    """Return the nodes that have a lasting container of a service."""
    pods = [each.pod for each in containers if each.service == service and not each.is_one_off]
    return sorted({pod.spec.node_name for pod in pods if pod.spec.node_name and not (pod.deleting or pod.finished)})


def is_tied_to_nodes(balancer: Service) -> bool:
    """Whether a Service answers only at the addresses of its pods' nodes."""
    return balancer.spec.external_traffic_policy == "Local" and condition_of(balancer) is not None


def answering(balancer: Service, running_on: Collection[str], nodes: Nodes) -> list[LoadBalancerIngress]:
    """Return the entries of a Service's status that answer. While no pod serves, the status lists every node."""
    entries = list(balancer.status.load_balancer.ingress)
    if not is_tied_to_nodes(balancer):
        return entries
    addresses = nodes.addresses(running_on)
    if nodes.listed is None and 0 < len(entries) <= len(running_on) * len(balancer.spec.ip_families or ("IPv4",)):
        return entries  # they may be the nodes' external addresses
    return [entry for entry in entries if entry.ip in addresses]
