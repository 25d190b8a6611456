"""Finds the addresses at which published ports answer, and keeps `up` from closing one unasked.

A container sees its client's address only if the connection arrives at its own node. So without an address pool, a
port answers only at the addresses of the nodes that run the service.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.types import Node, Pod, Service
from steersman.types.core import LoadBalancerIngress
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _overlap, _states
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._states import Container
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.network.ipfamilies import canonical
from steersman_common.network.nodebalancer import condition_of
from steersman_common.network.publishedports import recent_nodes
from steersman_common.notfound import ignoring
from steersman_common.volumes.local import SELECTED_NODE
from steersman_common.wellknown import HOSTNAME

_ANY_NODES: Final = ("node.role", "node.platform.")  # a constraint on these chooses no node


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


# Serves 0.9.0: its published ports answer on every node.
async def check_closing(
    client: Reads,
    conversion: Conversion,
    names: Iterable[str],
    live: Mapping[tuple[str, str], Document],
    existing: Mapping[str, _states.Service],
) -> None:
    """Raises StartError if one of these services would lose an address, and its file does not say where it runs."""
    changing = {}
    for name in names:
        if _is_placed(conversion.definitions[name]):
            continue
        for part in filter(_overlap.keeps_client_address, conversion.services[name]):
            old = live.get(key_of(part))
            if old is not None and not _overlap.keeps_client_address(old):
                changing[name] = Service.from_dict(old)
    if not changing:
        return
    containers = [container for service in existing.values() for container in service.containers]
    nodes = await read_nodes(client, containers)
    problems = []
    for name, balancer in changing.items():
        workload = conversion.services[name][-1]
        homes = nodes_of(containers, name) or _claim_nodes(workload, live) or recent_nodes(balancer)[:1]
        if problem := _closing(name, balancer, homes, nodes):
            problems.append(problem)
    if problems:
        raise StartError(
            "a container now sees its clients' addresses, so a published port answers only on the nodes that run its "
            "service. Nothing was changed. Say where these services run, send their clients there, and repeat `up`:\n"
            + "\n".join(problems)
        )


def _is_placed(definition: Document) -> bool:
    """Whether a service runs on every node, or its file chooses the nodes. `x-machines` is among the constraints."""
    deploy = definition.get("deploy") or {}
    constraints = (deploy.get("placement") or {}).get("constraints") or ()
    return deploy.get("mode") == "global" or any(not text.strip().startswith(_ANY_NODES) for text in constraints)


def _claim_nodes(workload: Document, live: Mapping[tuple[str, str], Document]) -> list[str]:
    """Return the node of a service's volumes, if they have one."""
    for volume in workload["spec"]["template"]["spec"].get("volumes", ()):
        claim = live.get(("PersistentVolumeClaim", volume.get("persistentVolumeClaim", {}).get("claimName", "")))
        if claim and (node := claim["metadata"].get("annotations", {}).get(SELECTED_NODE)):
            return [node]
    return []


def _closing(name: str, balancer: Service, homes: Sequence[str], nodes: Nodes) -> str | None:
    """Say which addresses a service may lose, and which constraint keeps it on its `homes`. None if it loses none."""
    entries = balancer.status.load_balancer.ingress
    if condition_of(balancer) is None:
        # An address of the pool follows the pods, unless it is shared: only then does the status list its ports.
        shared = [entry.ip for entry in entries if entry.ports and ANNOUNCED_BY in balancer.metadata.annotations]
        if not shared:
            return None
        constraint = _constraint(homes[:1], nodes)
        return f"  service {name} shares {', '.join(shared)}, whose services must all run on one node. Give each:{constraint}"
    if not homes and nodes.listed is not None and len(nodes.listed) == 1:
        return None
    kept = nodes.addresses(homes)
    closing = [entry.ip for entry in entries if entry.ip not in kept]
    if not closing:
        return None
    if not homes:
        homes = [node for node in nodes.listed or () if closing[0] in nodes.addresses([node])]
        closing = [address for address in closing if address not in nodes.addresses(homes)] or closing
    verb = "would" if nodes.listed is not None else "may"
    where = " and ".join(homes) or "a node from `steer get nodes`"
    constraint = _constraint(homes, nodes)
    return f"  service {name} {verb} stop answering at {', '.join(closing)}. To run it on {where}, add:{constraint}"


def _constraint(homes: Sequence[str], nodes: Nodes) -> str:
    hostnames = [nodes.hostname(name) for name in homes] or ["NODE"]
    if len(hostnames) > 1:
        return f"\n    x-machines: [{', '.join(hostnames)}]"
    return f"\n    deploy: {{placement: {{constraints: [node.hostname == {hostnames[0]}]}}}}"
