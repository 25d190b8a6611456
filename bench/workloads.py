"""Measures StatefulSets with claims against a Deployment without claims, and large DaemonSets and Deployments.

The large workloads use Node objects without agents, so they measure only the control plane's CPU time.
"""

from __future__ import annotations

import asyncio
import time
from statistics import median
from typing import Any

from bench.harness import CLOCK, Figure, at_most, running_lab
from bench.inprocess import control_plane
from steersman.client import AsyncClient
from steersman.clock import rfc3339
from steersman.types import Deployment, Pod
from steersman_lab.topology import Topology

IMAGE = "registry.lab/library/busybox:latest"
ROUNDS = 3
PODS = 50
ORDERED = 10
NODES = 1_000
PARALLEL_LIMIT = 1.3  # a multiple of the Deployment's time
NEXT_LIMIT_S = 0.2
CPU_LIMIT_S = 5.0
SIZES = 500, 5_000
MORE_LIMIT_MS = 5.0


def _workload(kind: str, *, claims: bool = False, **spec: Any) -> dict[str, Any]:
    container: dict[str, Any] = {
        "name": "c",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "command": ["sleep", "3600"],
    }
    if claims:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        spec["persistentVolumeClaimRetentionPolicy"] = {"whenDeleted": "Delete"}
    template = {
        "metadata": {"labels": {"app": "many"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
    }
    spec |= {"selector": {"matchLabels": {"app": "many"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "many"}, "spec": spec}


async def _started(client: AsyncClient, workload: dict[str, Any], count: int) -> tuple[float, list[float]]:
    """Return the seconds until all pods are Ready, and the delays between a pod being Ready and the next pod running."""
    begin = CLOCK.monotonic()
    (result,) = await client.apply(workload)
    assert result.error is None, result.error
    running: dict[str, float] = {}
    ready: dict[str, float] = {}
    async for event in client.watch(Pod, "default", labels="app=many"):
        if event.type == "DELETED":
            continue
        pod: Pod = event.object
        if pod.status.phase == "Running":
            running.setdefault(pod.name, CLOCK.monotonic())
        if pod.ready:
            ready.setdefault(pod.name, CLOCK.monotonic())
        if len(ready) == count:
            break
    delays = [running[f"many-{n + 1}"] - ready[f"many-{n}"] for n in range(count - 1) if f"many-{n}" in ready]
    return CLOCK.monotonic() - begin, delays


async def _cleared(client: AsyncClient, kind: str) -> None:
    await client.delete(f"apps/v1/{kind}", "many", "default", propagation="Foreground")
    for resource in (f"apps/v1/{kind}", "v1/PersistentVolumeClaim", "v1/PersistentVolume"):  # deleted after the pods
        while (await client.list(resource)).items:
            await asyncio.sleep(0.01)


async def measure_stateful_sets(name: str) -> list[Figure]:
    """Time StatefulSets and Deployments in alternating rounds, on a lab with one node."""
    durations: dict[str, list[float]] = {"Deployment": [], "StatefulSet": []}
    async with AsyncClient.connect(name) as client:
        await _started(client, _workload("Deployment", replicas=2), 2)
        await _cleared(client, "Deployment")
        for _ in range(ROUNDS):
            for kind, times in durations.items():
                extra_spec: dict[str, Any] = (
                    {"podManagementPolicy": "Parallel", "claims": True} if kind == "StatefulSet" else {}
                )
                times.append((await _started(client, _workload(kind, replicas=PODS, **extra_spec), PODS))[0])
                await _cleared(client, kind)
        _, delays = await _started(client, _workload("StatefulSet", replicas=ORDERED), ORDERED)
        await _cleared(client, "StatefulSet")
    parallel, deployment = median(durations["StatefulSet"]), median(durations["Deployment"])
    label = f"a parallel StatefulSet of {PODS} with claims on one node, apply to all Ready"
    return [
        at_most(label, parallel, "s", PARALLEL_LIMIT, beside="a Deployment without", beside_value=deployment),
        at_most("an ordered one: a pod's Ready to the next one running", median(delays), "s", NEXT_LIMIT_S),
    ]


async def measure_daemon_set() -> list[Figure]:
    """Measure the CPU time from applying a DaemonSet until each node has a pod."""
    async with control_plane(NODES) as plane:
        client = plane.client
        begin = time.process_time()
        (result,) = await client.apply(_workload("DaemonSet"))
        assert result.error is None, result.error
        bound: set[str] = set()
        async for event in client.watch(Pod, "default"):
            if event.object.spec.node_name:
                bound.add(event.object.spec.node_name)
                if len(bound) == NODES:
                    break
        spent = time.process_time() - begin
    return [at_most(f"a DaemonSet over {NODES:,} nodes: CPU until each has its pod", spent, "s", CPU_LIMIT_S)]


async def _report_pods_ready(client: AsyncClient) -> None:
    """Report every bound pod as ready."""
    condition = {"type": "Ready", "status": "True", "lastTransitionTime": rfc3339(CLOCK.now())}
    status = {"status": {"phase": "Running", "conditions": [condition]}}
    async for batch in client.watch_batches(Pod, "default"):
        pods = [Pod.decode(event.object.json) for event in batch.events if event.object.json]
        bound = [pod.name for pod in pods if pod.spec.node_name and not pod.ready]
        if bound:
            await client.batch([client.patch_request(Pod, n, status, "default", subresource="status") for n in bound])


async def _scaled(client: AsyncClient, count: int) -> float:
    """Return the CPU seconds from applying a Deployment until its `count` replicas are available."""
    begin = time.process_time()
    (result,) = await client.apply(_workload("Deployment", replicas=count))
    assert result.error is None, result.error
    async for event in client.watch(Deployment, "default"):
        if event.object.status.available_replicas == count:
            break
    return time.process_time() - begin


async def measure_deployment() -> list[Figure]:
    """Measure the CPU time per pod in small and large Deployments."""
    figures = []
    for count in SIZES:
        async with control_plane(100) as plane:
            client = plane.client
            agents = asyncio.create_task(_report_pods_ready(client))
            per_pod_ms = 1_000 * await _scaled(client, count) / count
            added_pod_ms = [1_000 * await _scaled(client, count + extra) for extra in range(1, ROUNDS + 1)]
            agents.cancel()
            await asyncio.gather(agents, return_exceptions=True)
        figures.append(Figure(f"a Deployment scaled to {count:,} pods on 100 nodes: CPU a pod", per_pod_ms, "ms"))
        figures.append(at_most("one more pod in it: CPU", median(added_pod_ms), "ms", MORE_LIMIT_MS))
    return figures


async def _measure(topology: Topology) -> list[Figure]:
    return [*await measure_stateful_sets(topology.name), *await measure_daemon_set(), *await measure_deployment()]


def run() -> list[Figure]:
    with running_lab(1, 1) as topology:
        return asyncio.run(_measure(topology))
