"""Runs simulated (hollow) nodes and their pods in a lab, and an unrelated bystander pod on a real node."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from bench.harness import CLOCK
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Deployment, Pod
from steersman_lab.topology import GRPC_PORT, Host, Topology

LIMIT_S: Final = 240.0  # the longest wait without progress, even on a busy machine
IMAGE: Final = "registry.lab/library/busybox:latest"
POD_RANGE: Final = "--cluster-cidr=10.128.0.0/9"  # large enough to give every node a pod CIDR


class Crowd:
    """The hollow nodes, in a process of their own on the lab's network."""

    def __init__(self, topology: Topology, count: int, at_once: int, known: Sequence[Host]) -> None:
        self.worst_s, self.lost = 0.0, 0  # worst heartbeat latency and lost sessions, as of the last `ask`
        self.late_s = 0.0  # the longest stall of the hollow nodes' own process
        self.handed_over = 0
        self.handover_s = 0.0  # the longest time that a node had no session after a handover
        self._count = count
        members = ",".join(f"{host.address}:{GRPC_PORT}" for host in known)
        self._process = subprocess.Popen(
            [
                "nsenter",
                f"--net=/run/netns/{topology.switch}",
                "--",
                sys.executable,
                *("-m", "bench.hollow"),
                *(members, str(topology.directory / "pki"), str(count), str(at_once)),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def prepared(self) -> None:
        """Wait until all nodes have their certificates and start to connect."""
        assert self._process.stdout is not None
        self._process.stdout.readline()

    async def ask(self) -> dict[str, Any]:
        """Return the hollow nodes' statistics since the last call."""
        return await asyncio.to_thread(self._ask)

    def _ask(self) -> dict[str, Any]:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(file=self._process.stdin, flush=True)
        report: dict[str, Any] = json.loads(self._process.stdout.readline())
        self.worst_s, self.lost = max(self.worst_s, report["worst_s"]), self.lost + report["lost"]
        self.late_s = max(self.late_s, report["late_s"])
        self.handed_over += report["handed_over"]
        self.handover_s = max(self.handover_s, report["handover_s"])
        for reason, count in report["losses"].items():
            print(f"  {count:,} sessions were lost: {reason}", file=sys.stderr, flush=True)
        return report

    async def connected(self) -> float:
        """Return the seconds until all nodes have a session. Raises TimeoutError."""
        began = CLOCK.monotonic()
        while (await self.ask())["connected"] < self._count:
            if CLOCK.monotonic() - began > LIMIT_S:
                raise TimeoutError(f"not all {self._count} nodes had a session after {LIMIT_S:g} s")
            await asyncio.sleep(0.2)
        return CLOCK.monotonic() - began

    async def recovered(self) -> tuple[float, int]:
        """After a member dies, return the seconds until all heartbeats are answered again, and the number of lost sessions."""
        began, lost = CLOCK.monotonic(), self.lost
        while (await self.ask())["oldest_answer"] < began:
            if CLOCK.monotonic() - began > LIMIT_S:
                raise TimeoutError(f"some heartbeats were still unanswered {LIMIT_S:g} s after the member died")
            await asyncio.sleep(0.2)
        return CLOCK.monotonic() - began, self.lost - lost

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


@asynccontextmanager
async def crowd_of(
    topology: Topology, count: int, *, at_once: int = 0, known: Sequence[Host] = ()
) -> AsyncIterator[Crowd]:
    """Run `count` hollow nodes. `at_once` connect concurrently (0: all), first to the `known` members (default: all)."""
    crowd = Crowd(topology, count, at_once or count, known or topology.controls)
    try:
        await asyncio.to_thread(crowd.prepared)
        yield crowd
    finally:
        crowd.close()


async def scaled(client: AsyncClient, replicas: int, *, every_s: float = 0.25) -> float:
    """Scale the load on the hollow nodes, and return the seconds until it is ready. Raises TimeoutError if it stalls."""
    spec = {"nodeSelector": {"hollow": "true"}, "containers": [{"name": "c", "image": IMAGE}]}
    template = {"metadata": {"labels": {"app": "load"}}, "spec": spec}
    load = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "load"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "load"}}, "template": template},
    }
    began = printed_at = CLOCK.monotonic()
    await client.apply([load], check=True)
    ready = 0
    async with asyncio.timeout(LIMIT_S) as limit:
        while ready < replicas:
            await asyncio.sleep(every_s)
            before = ready
            with suppress(ApiError):
                ready = (await client.get(Deployment, "load", "default")).status.ready_replicas
            if ready > before:
                limit.reschedule(asyncio.get_running_loop().time() + LIMIT_S)
            if CLOCK.monotonic() - printed_at > 30:
                printed_at = CLOCK.monotonic()
                print(f"  {ready:,} of {replicas:,} pods are ready", file=sys.stderr, flush=True)
    return CLOCK.monotonic() - began


async def bystander(client: AsyncClient, topology: Topology) -> str:
    """Run an unrelated pod on the real node, and return its container ID once it is ready."""
    container = {"name": "c", "image": IMAGE, "command": ["sleep", "86400"]}
    spec = {"nodeSelector": {"kubernetes.io/hostname": topology.workers[0].name}, "containers": [container]}
    await client.apply([{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bystander"}, "spec": spec}])
    async with asyncio.timeout(LIMIT_S):
        while not (pod := await client.get(Pod, "bystander", "default")).ready:
            await asyncio.sleep(0.2)
    return pod.status.container_statuses[0].container_id or ""


async def count_lost_nodes(client: AsyncClient) -> int:
    """How many nodes were ever marked as lost."""
    return len((await client.list("v1/Event", fields="reason=NodeNotReady,involvedObject.kind=Node")).items)
