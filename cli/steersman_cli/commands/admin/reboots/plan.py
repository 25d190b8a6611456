"""Decides whether the reboots may begin, in which order, and what to announce."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin.reboots import marks
from steersman_cli.commands.admin.reboots.effects import Allowed, predict
from steersman_common.text.shell import shell_command

FAULT_TOLERANT_VOTERS: Final = 3


@dataclass(slots=True)
class Plan:
    """The hosts in the order of their turns, what the owner must know, and the reasons not to begin."""

    hosts: list[str]
    announcements: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)


async def plan_nodes(client: AsyncClient, hosts: Sequence[str], allowed: Allowed) -> Plan:
    """Plan the turns of hosts. Those whose turn was interrupted come first, because their pods may be waiting."""
    nodes: dict[str, Document] = {node["metadata"]["name"]: node for node in await client.list("v1/Node")}
    unfinished = {name for name, node in nodes.items() if marks.is_unfinished(node)}
    plan = Plan(sorted(hosts, key=lambda host: host not in unfinished))
    for name in sorted(unfinished.difference(hosts)):
        plan.announcements.append(f"{name}: an earlier run did not finish its turn, and this run leaves it out")
    for name in plan.hosts:
        if name not in nodes:
            continue
        if not Node.from_dict(nodes[name]).ready:
            why = shell_command("steer why node/{}", name)
            plan.obstacles.append(f"{name} is not Ready: see `{why}`, or leave it out with --limit")
            continue
        if marks.is_cordoned_by_owner(nodes[name]):
            plan.announcements.append(f"{name}: it is cordoned already, and stays cordoned")
        effects = await predict(client, nodes[name], list(nodes.values()))
        plan.announcements += [f"{name}: {line}" for line in effects.announcements()]
        plan.obstacles += [f"{name}: {line}" for line in effects.obstacles(allowed)]
    return plan


def control_plane_outages(members: pb.MembersResponse, hosts: Sequence[str]) -> list[str]:
    """Announce the reboots that the control plane cannot hide."""
    voters = [member.name for member in members.members if member.role != pb.Member.LEARNER]
    if len(voters) >= (2 if members.etcd else FAULT_TOLERANT_VOTERS):
        return []
    return [
        f"{name}: the API is down while it reboots, because the control plane has fewer than three members. "
        "Pods on other nodes keep running"
        for name in voters
        if name in hosts
    ]
