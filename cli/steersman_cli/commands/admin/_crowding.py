"""After `uncordon`: names the Deployments whose replicas share one node needlessly. `why` decides which those are."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Deployment, Node, Pod, ReplicaSet
from steersman_cli.framework.output import print_line
from steersman_common.notfound import or_none
from steersman_common.pods.replicas import share_one_node
from steersman_common.wellknown import UNSCHEDULABLE_TAINT

CODE: Final = "replicas-on-one-node"
TIMEOUT_S: Final = 15.0  # the nodes are uncordoned by then, and a hint is not worth a longer wait


async def mention_crowded_replicas(client: AsyncClient, uncordoned: Iterable[str]) -> None:
    """Print a note for each such Deployment. A user who may not read them gets none."""
    with suppress(ApiError, TimeoutError):
        async with asyncio.timeout(TIMEOUT_S):
            candidates = await _deployments_on_one_node(client)
            if not candidates:
                return
            for name in uncordoned:
                await client.wait(Node, name, has_no_cordon_taint)
            for namespace, name in candidates:
                answer = await or_none(client.why(Deployment, name, namespace))
                if answer is not None and answer.code == CODE:
                    print_line(f"Note: deployment/{name} in {namespace}: {answer.cause}", err=True)
                    print_line(f"  To spread them: {answer.command or answer.fix}", err=True)


def has_no_cordon_taint(node: Node) -> bool:
    """A controller removes the taint shortly after the node is uncordoned."""
    return all(taint.key != UNSCHEDULABLE_TAINT for taint in node.spec.taints)


async def _deployments_on_one_node(client: AsyncClient) -> list[tuple[str, str]]:
    pods_by_owner: dict[str, list[Pod]] = defaultdict(list)
    for pod in await client.list(Pod, ""):
        if pod.metadata.controller is not None and not (pod.finished or pod.deleting):
            pods_by_owner[pod.metadata.controller.uid].append(pod)
    deployments = set()
    for replica_set in await client.list(ReplicaSet, ""):
        owner = replica_set.metadata.controller
        if owner is not None and owner.kind == "Deployment" and share_one_node(pods_by_owner[replica_set.uid]):
            deployments.add((replica_set.namespace, owner.name))
    return sorted(deployments)
