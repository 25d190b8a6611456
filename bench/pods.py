"""Measures starting and deleting pods on one node, compared with bare containerd.

The baseline ("floor") is `ctr run -d`, two at a time, with the same containerd and image. Steersman also schedules each
pod, sets up its network, volumes and logs, and stores its Ready status durably.
"""

from __future__ import annotations

import asyncio
from statistics import median

from bench.harness import CLOCK, Figure, at_most, on_host, running_lab, timed
from steersman.client import AsyncClient
from steersman.types import Deployment, Pod
from steersman_lab.topology import Topology

IMAGE = "registry.lab/library/busybox:latest"
ROUNDS = 3
START_LIMIT, DELETE_LIMIT = 1.05, 1.4
UPDATE_LIMIT_S = 1.2


def _deployment(count: int) -> dict[str, object]:
    container = {"name": "c", "image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": ["sleep", "3600"]}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "many"},
        "spec": {
            "replicas": count,
            "selector": {"matchLabels": {"app": "many"}},
            "template": {
                "metadata": {"labels": {"app": "many"}},
                "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
            },
        },
    }


async def _started(client: AsyncClient, count: int) -> float:
    """Seconds from apply until all pods are Ready in the API."""
    begin = CLOCK.monotonic()
    (result,) = await client.apply([_deployment(count)])
    assert result.document["kind"] == "Deployment"
    ready: set[str] = set()
    async for event in client.watch(Pod, "default", labels="app=many"):
        if event.type != "DELETED" and event.object.ready:
            ready.add(event.object.name)
            if len(ready) == count:
                return CLOCK.monotonic() - begin
    raise AssertionError("the watch ended")


async def _updated(client: AsyncClient, count: int, version: str) -> float:
    """Seconds from a change of the template until all pods are updated and available."""
    begin = CLOCK.monotonic()
    await client.patch(Deployment, "many", {"spec": {"template": {"metadata": {"labels": {"version": version}}}}})
    async for event in client.watch(Deployment, "default"):
        status = event.object.status
        done = status.replicas == status.updated_replicas == status.available_replicas == count
        if done and status.observed_generation == event.object.metadata.generation:
            return CLOCK.monotonic() - begin
    raise AssertionError("the watch ended")


async def _clean_up(client: AsyncClient, topology: Topology) -> None:
    await client.delete("apps/v1/Deployment", "many", "default", propagation="Foreground")
    await _wait_until_gone(client, topology)


async def _wait_until_gone(client: AsyncClient, topology: Topology) -> None:
    while (await client.list(Pod, "default")).items:
        await asyncio.sleep(0.01)
    while on_host(topology, "node-1", "ctr -n steersman containers ls -q").split():
        await asyncio.sleep(0.01)


async def _deleted(client: AsyncClient, topology: Topology, count: int) -> float:
    """Return the seconds from force-deleting `count` pods until they are gone from the API and the runtime."""
    container = {"name": "c", "image": IMAGE, "imagePullPolicy": "IfNotPresent", "command": ["sleep", "3600"]}
    pods = [
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"bare-{i}"}, "spec": {"containers": [container]}}
        for i in range(count)
    ]
    await client.batch([client.create_request(pod, "default") for pod in pods])
    waiting = {f"bare-{i}" for i in range(count)}
    async for event in client.watch(Pod, "default"):
        if event.type != "DELETED" and event.object.ready:
            waiting.discard(event.object.name)
            if not waiting:
                break
    begin = CLOCK.monotonic()
    await client.batch([client.delete_request(Pod, f"bare-{i}", "default", grace=0) for i in range(count)])
    await _wait_until_gone(client, topology)
    return CLOCK.monotonic() - begin


def floor_start_script(count: int, image: str, command: str, runtime: str = "runc") -> str:
    return f"seq {count} | xargs -P 2 -I'{{}}' ctr -n floor run -d --runc-binary {runtime} {image} 'f{{}}' {command}"


def floor_delete_script(count: int) -> str:
    delete_one = (
        "ctr -n floor task kill -s KILL $0 && until ctr -n floor task rm $0 2>/dev/null; do :; done; "
        "ctr -n floor container rm $0"
    )
    return f"seq {count} | sed s/^/f/ | xargs -P 2 -n 1 sh -c '{delete_one}'"


def _floor_start(topology: Topology, count: int) -> float:
    return timed(lambda: on_host(topology, "node-1", floor_start_script(count, IMAGE, "sleep 3600")))


def _floor_delete(topology: Topology, count: int) -> float:
    return timed(lambda: on_host(topology, "node-1", floor_delete_script(count)))


async def measure(topology: Topology) -> list[Figure]:
    """Measure Steersman and the baseline in alternating rounds, and return the medians."""
    figures = []
    async with AsyncClient.connect(topology.name) as client:
        await _started(client, 10)
        on_host(
            topology, "node-1", f"ctr -n steersman images export - {IMAGE} | ctr -n floor images import - >/dev/null"
        )
        updates = [await _updated(client, 10, str(number)) for number in range(ROUNDS)]
        figures.append(at_most("a rolling update of 10 pods", median(updates), "s", UPDATE_LIMIT_S))
        await _clean_up(client, topology)
        for count in (50, 100, 250):
            ours, floor, floor_deletes = [], [], []
            for _ in range(ROUNDS if count <= 100 else 1):
                floor.append(_floor_start(topology, count))
                floor_deletes.append(_floor_delete(topology, count))
                ours.append(await _started(client, count))
                await _clean_up(client, topology)
            figures.append(
                at_most(
                    f"{count} pods on one node, apply to all Ready",
                    median(ours),
                    "s",
                    START_LIMIT,
                    beside="ctr run -d",
                    beside_value=median(floor),
                )
            )
            if count == 50:
                deletes = [await _deleted(client, topology, count) for _ in range(ROUNDS)]
                figures.append(
                    at_most(
                        "50 pods deleted with grace 0, gone from API and runtime", median(deletes), "s", DELETE_LIMIT,
                        beside="ctr kill + rm", beside_value=median(floor_deletes),
                    )
                )  # fmt: skip
    return figures


def run() -> list[Figure]:
    with running_lab(1, 1, node_flags=("--max-pods=250",)) as topology:
        return asyncio.run(measure(topology))
