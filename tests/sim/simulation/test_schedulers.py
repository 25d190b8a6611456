"""Other schedulers see the room that there is, and never book the same twice."""

from __future__ import annotations

import importlib.util
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from steersman import AsyncClient
from steersman.clock import ManualClock
from steersman_control.api.scheduling import SchedulingHandlers
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from tests.support.objects import pod

EXAMPLE = Path(__file__).parents[3] / "examples" / "gang" / "scheduler.py"


def gang_member(name: str, scheduler: str = "gang", size: int = 1, cpu: str = "1", group: str = "") -> dict[str, Any]:
    labels = {"example.com/group": group or name, "example.com/group-size": str(size)}
    return pod(name, labels=labels, container={"resources": {"requests": {"cpu": cpu}}}, schedulerName=scheduler)


class Served:
    """The transport of the control plane's own client, with the service that other schedulers ask."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        scheduler = cluster.controllers.scheduler
        assert scheduler is not None
        handlers = SchedulingHandlers(cluster.context, cluster.handlers, lambda: scheduler.offers)
        self._methods: dict[str, Any] = {"Offers": handlers.offers, "Bind": handlers.bind}
        self._cluster = cluster

    async def unary(self, service: str, method: str, request: Any, **_: Any) -> Any:
        assert service == "Scheduling"
        return await self._methods[method](request, self._cluster.caller)


def in_a_cluster(test: Callable[[SimulatedCluster, AsyncClient], Coroutine[Any, Any, None]]) -> None:
    """Run a test in a cluster of two nodes with two cores each."""
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def run() -> None:
        cluster = SimulatedCluster(clock=clock)
        await cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
        await cluster.start()
        for name in ("node-1", "node-2"):
            await cluster.nodes.add(name, cpu="2")
        await cluster.pause(1)
        await test(cluster, AsyncClient(Served(cluster)))  # type: ignore[arg-type]
        await cluster.stop()

    loop.run_until_complete(run())
    loop.close()


async def placed(cluster: SimulatedCluster) -> dict[str, str]:
    pods = (await cluster.client.list("pods")).items
    return {one["metadata"]["name"]: one["spec"].get("nodeName", "") for one in pods}


def test_two_schedulers_never_book_the_same_room() -> None:
    async def test(cluster: SimulatedCluster, client: AsyncClient) -> None:
        await cluster.apply(gang_member("a", "one", cpu="1500m"), gang_member("b", "two", cpu="1500m"))
        await cluster.pause(1)
        first, second = await client.offers("one"), await client.offers("two")
        assert [one.nodes for one in first.pods] == [["node-1", "node-2"]]
        assert {offer.node: offer.free["cpu"] for offer in second.offers} == {"node-1": "2", "node-2": "2"}
        assert await client.bind([(first.pods[0].pod, "node-1")]) == ("",)
        (why,) = await client.bind([(second.pods[0].pod, "node-1")])
        assert why == "Insufficient cpu"
        assert await client.bind([(second.pods[0].pod, "node-2")]) == ("",)
        await cluster.apply(gang_member("ours", "default-scheduler", cpu="1"))
        await cluster.pause(5)
        assert await placed(cluster) == {"a": "node-1", "b": "node-2", "ours": ""}

    in_a_cluster(test)


def test_the_example_starts_a_group_together_or_not_at_all() -> None:
    specification = importlib.util.spec_from_file_location("gang", EXAMPLE)
    assert specification is not None
    assert specification.loader is not None
    gang: Any = importlib.util.module_from_spec(specification)
    specification.loader.exec_module(gang)

    async def test(cluster: SimulatedCluster, client: AsyncClient) -> None:
        await cluster.apply(*(gang_member(f"large-{n}", size=5, group="large") for n in range(5)))
        await cluster.apply(*(gang_member(f"late-{n}", size=3, group="late") for n in range(2)))
        await cluster.pause(1)
        assert await gang.look(client) == 0
        assert set((await placed(cluster)).values()) == {""}
        await cluster.apply(gang_member("late-2", size=3, group="late"))
        await cluster.pause(1)
        assert await gang.look(client) == 1
        found = await placed(cluster)
        assert sorted(name for name, node in found.items() if node) == ["late-0", "late-1", "late-2"]
        bound = (await cluster.client.list("pods", "default", labels="example.com/group=late")).items
        assert len({one["metadata"]["name"] for one in bound}) == 3

    in_a_cluster(test)
