"""A simulated cluster whose client can ask the real scheduler, and databases with local volumes in it."""

from __future__ import annotations

import json
from typing import Any

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.listing import Volume, compare
from steersman_control.api.scheduling import SchedulingHandlers
from steersman_storage import nodepages
from steersman_storage.volumes import rehoming
from steersman_storage.volumes.orphaned import VOLUMES
from tests.sim.controllers.volumes import CLAIM, storage_class

NODES = ("n1", "n2", "n3", "n4")
MAX_BACKOFF_S = 10  # of a pod that the scheduler has refused
HOST = "kubernetes.io/hostname"


class WithScheduler:
    """A transport that also serves `Scheduling`, or refuses it with the reason `refusal`."""

    def __init__(self, world: Any, refusal: str | None) -> None:
        self._world = world
        self._refusal = refusal
        self._handlers = SchedulingHandlers(world.context, world.handlers, lambda: world.controllers.scheduler.offers)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._world.client.transport, name)

    async def unary(self, service: str, method: str, request: Any, **options: Any) -> Any:
        if service != "Scheduling":
            return await self._world.client.transport.unary(service, method, request, **options)
        if self._refusal:
            raise ApiError(self._refusal, "refused")
        return await self._handlers.fit(request, self._world.caller)


def client_of(world: Any, refusal: str | None = None) -> AsyncClient:
    return AsyncClient(WithScheduler(world, refusal), lossless=False)


def answer_for_nodes(monkeypatch: Any, disks: dict[str, Any] | None = None) -> None:
    async def page(_client: Any, node: str, name: str, *_: Any) -> tuple[int, str]:
        found = (disks or {}).get(node, {"volumes": []})
        if found is None:
            return 503, "it is not connected"
        return (200, json.dumps(found)) if name == "volumes" else (404, "")

    monkeypatch.setattr(nodepages, "read", page)


def database(name: str = "db", replicas: int = 1, claims: tuple[str, ...] = ("data",), cpu: str = "0", **pod: Any):
    labels = {"app": name}
    container = {"name": "c", "image": "db", "resources": {"requests": {"cpu": cpu}}}
    spec = {
        "replicas": replicas,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container], **pod}},
        "volumeClaimTemplates": [{"metadata": {"name": claim}, "spec": CLAIM} for claim in claims],
    }
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}


def apart_from(app: str, key: str = HOST) -> dict[str, Any]:
    term = {"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": key}
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


async def start(world: Any, *workloads: Any, **labels: dict[str, str]) -> None:
    """Add the nodes with their labels, and run the workloads."""
    for name in NODES:
        await world.nodes.add(name, **labels.get(name, {}))
    await world.apply(storage_class(), *workloads)
    await world.fixpoint()


async def taint(world: Any, node: str, key: str = "dedicated") -> None:
    await world.client.patch(Node, node, {"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}})
    await world.fixpoint()


async def scale(world: Any, name: str, replicas: int) -> None:
    await world.client.patch("statefulsets", name, {"spec": {"replicas": replicas}}, "default")
    await world.fixpoint()


async def volumes_on(world: Any, node: str) -> list[Volume]:
    volumes = compare((await world.client.list(VOLUMES)).items, (await world.client.list("nodes")).items, {})
    return [volume for volume in volumes if volume.node == node]


async def put_on(world: Any, volume: str, node: str) -> None:
    """Do the last step of a move or a restore."""
    document = await world.client.get(VOLUMES, volume)
    await rehoming.recreate_on(world.client, document, await world.client.get(Node, node), rehoming.Stored(local.IMAGE))
    await world.advance(MAX_BACKOFF_S, step=MAX_BACKOFF_S / 4)


def unscheduled(world: Any) -> list[str]:
    return [pod.name for pod in world.pods() if not pod.spec.node_name]
