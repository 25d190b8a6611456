"""Chooses the node of each claim that is filled. A claim's data ties its pods to that node before they exist.

Claims that pods name together get one node: that of their directories in place and existing claims, or else the node
whose Docker has their files, or else the scheduler's choice.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.conversion.origins import InPlace
from steersman_cli.compose.intake._needs import IntakeError
from steersman_storage.volumes.companions import ClaimUsers, claims_of, linked
from steersman_storage.volumes.orphaned import VOLUMES
from steersman_storage.volumes.placement import NodeFinder


class Placement(NamedTuple):
    """Where a claim goes, and the node whose Docker volume it gets, if any."""

    node: Node
    holder: str | None


async def place(
    client: AsyncClient,
    conversion: Conversion,
    holders: Mapping[str, Sequence[str]],
    *,
    new: Collection[str],
    replicated: Collection[str],
) -> dict[str, Placement]:
    """Place the claims in `holders`, which has the nodes whose Docker has each. Raises ApiError, IntakeError."""
    prefix = f"{conversion.namespace}/"
    pods = [_pod_of(documents[-1]) for documents in conversion.services.values()]
    nodes, volumes = (await client.list("nodes")).items, (await client.list(VOLUMES)).items
    finder = NodeFinder(client, nodes, volumes, ClaimUsers(pods))
    keys = {prefix + claim for claim in holders}.union(*map(claims_of, pods))
    placements: dict[str, Placement] = {}
    for group in linked(keys, map(claims_of, pods)):
        names = sorted(key.removeprefix(prefix) for key in group)
        filled = [name for name in names if name in holders]
        if not filled:
            continue
        moving = {prefix + name for name in names if name in new or name in holders}
        origins = [conversion.origins.get(name) for name in names if name in new]
        required = {origin.node for origin in origins if isinstance(origin, InPlace)}
        needs_btrfs = any(name in replicated for name in filled)
        candidates = await _candidates(finder, moving, required, needs_btrfs=needs_btrfs, claims=filled)
        sources = {name: _holder(name, holders[name], candidates) for name in filled}
        node = next((source for source in sources.values() if source in candidates), candidates[0])
        finder.place(moving, node)
        placements |= {name: Placement(finder.nodes[node], sources[name]) for name in filled}
    return placements


async def _candidates(
    finder: NodeFinder, moving: set[str], required: set[str], *, needs_btrfs: bool, claims: Sequence[str]
) -> list[str]:
    """Return the nodes that suit some claims, first those with room for their pods. Running pods may be replaced."""
    possible = await finder.fit_when_idle(moving, needs_btrfs=needs_btrfs)
    nodes = [node for node in possible.nodes if required <= {node}]
    if not nodes:
        reason = possible.refusal or f"They also mount directories of {' and '.join(sorted(required))}"
        raise IntakeError(f"no node can run the services that mount {', '.join(claims)}, and hold its files. {reason}")
    if len(nodes) > 1:
        with_room = (await finder.fit(moving)).nodes
        nodes = list(dict.fromkeys([*(node for node in with_room if node in nodes), *nodes]))
    return nodes


def _holder(claim: str, holders: Sequence[str], candidates: Collection[str]) -> str | None:
    chosen = holders if len(holders) < 2 else [node for node in holders if node in candidates]
    if holders and len(chosen) != 1:
        raise IntakeError(
            f"Docker has the volume for the claim {claim} on {' and '.join(holders)}. Run the first `up` on the node "
            "with the right files, or tie the service to that node with `deploy.placement.constraints`"
        )
    return chosen[0] if chosen else None


def _pod_of(workload: Document) -> Document:
    template = workload["spec"]["template"]
    metadata = {key: workload["metadata"][key] for key in ("name", "namespace")}
    metadata["labels"] = template["metadata"].get("labels", {})
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]}
