"""A batch scheduler: the pods of a group start together, or not at all.

    steer apply -f workers.yaml
    python scheduler.py

Pods name this scheduler in spec.schedulerName. Their labels say which group they belong to and how many are needed.
"""

from __future__ import annotations

import asyncio
import json
from collections import defaultdict
from typing import Any

from steersman import AsyncClient, quantity
from steersman.v1 import objects_pb2
from steersman.v1 import scheduling_pb2 as pb

NAME = "gang"
GROUP, SIZE = "example.com/group", "example.com/group-size"


def placed(pods: list[pb.PendingPod], free: dict[str, dict[str, int]]) -> list[tuple[objects_pb2.Object, str]]:
    """Choose a node for each pod, or return [] if any pod does not fit.

    The fullest nodes are used first, so that whole nodes stay free for large groups.
    """
    bindings = []
    for pending in pods:
        needs = requests(json.loads(pending.pod.json))
        nodes = [node for node in pending.nodes if all(free[node].get(name, 0) >= n for name, n in needs.items())]
        if not nodes:
            return []
        node = min(nodes, key=lambda name: (free[name]["cpu"], name))
        for name, amount in needs.items():
            free[node][name] -= amount
        bindings.append((pending.pod, node))
    return bindings


def requests(pod: dict[str, Any]) -> dict[str, int]:
    """Sum the resource requests of a pod's containers."""
    total: dict[str, int] = defaultdict(int, pods=1)
    for container in pod["spec"]["containers"]:
        for name, amount in container.get("resources", {}).get("requests", {}).items():
            total[name] += quantity.amount(name, amount)
    return total


async def look(client: AsyncClient, wait_s: int = 20) -> int:
    """Start the groups that are complete and fit, and return their number."""
    response = await client.offers(NAME, wait_s=wait_s)
    groups: dict[str, list[pb.PendingPod]] = defaultdict(list)
    sizes: dict[str, int] = {}
    for pending in response.pods:
        labels = json.loads(pending.pod.json)["metadata"].get("labels", {})
        group = f"{pending.pod.namespace}/{labels.get(GROUP, pending.pod.name)}"
        groups[group].append(pending)
        sizes[group] = int(labels.get(SIZE, 1))
    started = 0
    for group, pods in groups.items():
        if len(pods) < sizes[group]:
            print(f"{group}: {len(pods)} of {sizes[group]} pods are here")
            continue
        free = {
            offer.node: {name: quantity.amount(name, text) for name, text in offer.free.items()}
            for offer in response.offers
        }
        places = placed(pods, free)
        if not places:
            print(f"{group}: no room for all {len(pods)}: {pods[0].refused}")
            continue
        refused = [reason for reason in await client.bind(places, together=True) if reason]
        print(f"{group}: {refused[0] if refused else f'{len(pods)} pods start'}")
        started += not refused
    return started


async def main() -> None:
    async with AsyncClient.connect() as client:
        while True:
            if not await look(client):
                await asyncio.sleep(1)  # the pending pods wait for the rest of their group, or for capacity


if __name__ == "__main__":
    asyncio.run(main())
