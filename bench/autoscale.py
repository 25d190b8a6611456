"""Measures the time from load to a new pod, with the default settings and without `fast-scale-up`.

A pod starts to use 200% of its CPU request, with a target of 50%. The load begins just after a round of the autoscaler.
The slowest repetition is reported.
"""

from __future__ import annotations

import asyncio
from typing import Any

from bench.harness import CLOCK, Figure, at_most, running_lab
from bench.pods import IMAGE
from steersman.client import AsyncClient
from steersman.streams import run as execute
from steersman.types import Deployment, Pod
from steersman_common.pods import surges
from steersman_control.controllers.workloads.podautoscaler import SYNC_S
from steersman_lab.topology import Topology

ROUNDS, ROUND_LIMIT_S = 2, 180
WORK = "until [ -e /busy ]; do sleep 0.2; done; while :; do :; done"
BEGIN = ["touch", "/busy"]
AUTOSCALER = "autoscaling/v2/HorizontalPodAutoscaler"
NAME = "work"


def _documents() -> list[dict[str, Any]]:
    labels = {"app": NAME}
    resources = {"requests": {"cpu": "100m"}, "limits": {"cpu": "200m"}}
    container = {"name": "c", "image": IMAGE, "command": ["sh", "-c", WORK], "resources": resources}
    pod = {"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": NAME}
    cpu_target = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    autoscaler = {"scaleTargetRef": target, "maxReplicas": 4, "metrics": [{"type": "Resource", "resource": cpu_target}]}
    return [
        {"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"selector": {"matchLabels": labels}, "template": pod}},
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "spec": autoscaler},
    ]


async def _wait_for_second_pod(client: AsyncClient, began: float) -> float:
    """Seconds from `began` until two pods are Ready."""
    ready: set[str] = set()
    async for event in client.watch(Pod, "default", labels=f"app={NAME}"):
        if event.type != "DELETED" and event.object.ready:
            ready.add(event.object.name)
            if len(ready) > 1:
                return CLOCK.monotonic() - began
    raise AssertionError("the watch ended")


async def _clean_up(client: AsyncClient) -> None:
    await client.delete(AUTOSCALER, NAME, "default")
    await client.delete(Deployment, NAME, "default", propagation="Foreground")
    while (await client.list(Deployment, "default")).items:  # foreground deletion removes the pods first
        await asyncio.sleep(0.05)


async def _round(client: AsyncClient) -> tuple[float, float]:
    """Return the seconds until a second pod is Ready, with autoscaling and with manual scaling."""
    deployment, autoscaler = ({**document, "metadata": {"name": NAME}} for document in _documents())
    await client.apply([deployment])
    while not (pods := [pod for pod in (await client.list(Pod, "default")).items if pod.ready]):
        await asyncio.sleep(0.05)
    began = CLOCK.monotonic()
    await client.patch(Deployment, NAME, {"spec": {"replicas": 2}}, "default", subresource="scale")
    by_hand = await _wait_for_second_pod(client, began)
    await client.patch(Deployment, NAME, {"spec": {"replicas": 1}}, "default", subresource="scale")
    while len(pods := list((await client.list(Pod, "default")).items)) > 1:
        await asyncio.sleep(0.05)
    await client.apply([autoscaler])
    await asyncio.sleep(SYNC_S)  # load on a younger pod is taken for its start-up
    while not any("resource" in metric for metric in await _current_metrics(client)):
        await asyncio.sleep(0.1)
    done = await execute(client, pods[0].name, BEGIN, namespace="default")
    assert done.code == 0, done.stderr
    by_load = await _wait_for_second_pod(client, CLOCK.monotonic())
    await _clean_up(client)
    return by_load, by_hand


async def _current_metrics(client: AsyncClient) -> list[dict[str, Any]]:
    autoscaler = await client.get(AUTOSCALER, NAME, "default")
    return autoscaler["status"].get("currentMetrics") or []


async def _slowest(topology: Topology, *, fast: bool) -> tuple[float, float]:
    async with AsyncClient.connect(topology.name) as client, asyncio.timeout(ROUNDS * ROUND_LIMIT_S):
        setting = {surges.ENABLED: str(fast).lower()}
        await client.patch("namespaces", "kube-system", {"metadata": {"annotations": setting}})
        timings = [await _round(client) for _ in range(ROUNDS)]
    return max(load for load, _ in timings), max(hand for _, hand in timings)


def run() -> list[Figure]:
    with running_lab(1, 1) as topology:
        fast, by_hand = asyncio.run(_slowest(topology, fast=True))
        periodic, _ = asyncio.run(_slowest(topology, fast=False))
    return [
        at_most("load to a second pod Ready", fast, "s", 0.33, beside="without fast-scale-up", beside_value=periodic),
        Figure("a second pod Ready, scaled by hand", by_hand, "s"),
    ]
