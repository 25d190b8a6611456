"""Keeps `up` from closing a published port on a node, unless the file says where the service runs.

Serves 0.9.0: its published ports answer on every node.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.types import Service
from steersman_cli.compose.conversion._claims import project_of
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _overlap, _states
from steersman_cli.compose.releases._ports import Nodes, nodes_of, read_nodes
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.network.nodebalancer import condition_of
from steersman_common.volumes.local import SELECTED_NODE

_ANY_NODES: Final = ("node.role", "node.platform.")  # a constraint on these chooses no node


async def check(
    client: Reads,
    conversion: Conversion,
    names: Iterable[str],
    live: Mapping[tuple[str, str], Document],
    existing: Mapping[str, _states.Service],
) -> None:
    """Raises StartError if one of these services would lose an address, and its file does not say where it runs."""
    balancers = [each for each in live.values() if each["kind"] == "Service" and _overlap.is_balancer(each)]
    on_every_node = [each for each in balancers if not _overlap.keeps_client_address(each)]
    changing = {}
    for name in names:
        if _is_placed(conversion.definitions[name]):
            continue
        for part in filter(_overlap.keeps_client_address, conversion.services[name]):
            for old in on_every_node:  # the port may come from another service
                if project_of(old) == project_of(part) and _overlap.ports_of(old).keys() & _overlap.ports_of(part):
                    changing[name] = Service.from_dict(old)
    if not changing:
        return
    containers = [container for service in existing.values() for container in service.containers]
    nodes = await read_nodes(client, containers)
    problems = []
    for name, balancer in changing.items():
        workload = conversion.services[name][-1]
        with_data = _claim_nodes(workload, live)
        homes = nodes_of(containers, name) or with_data
        if problem := _closing(name, balancer, homes, nodes, can_move=not with_data):
            problems.append(problem)
    if problems:
        raise StartError(
            "a container now sees its clients' addresses, so a published port answers only on the nodes that run its "
            "service. No service was changed. Say where these services run, send their clients there, and repeat `up`:\n"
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


def _closing(name: str, balancer: Service, homes: Sequence[str], nodes: Nodes, *, can_move: bool) -> str | None:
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
    answering = [node for node in nodes.listed or () if closing[0] in nodes.addresses([node])]
    if len(closing) == len(entries) and can_move and answering:
        homes = answering[:1]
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
