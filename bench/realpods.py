"""Counts the instructions of an agent and a member for starting and deleting real pods: the row `real-pod`.

Both run under callgrind on a host of `bench.peers`. A start lasts from a Deployment's creation until it is available, and
a deletion until its pods are gone. Both include the work that follows within `SETTLE_S`, such as the last Events.

containerd and runc run at full speed, so the pods take only about ten times as long as usual. The timers are slowed by
that factor, which keeps the batches of statuses and Events at their usual size. Periodic work depends on how long a
round takes, so the servers' idle rate is subtracted.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import uvloop

from bench import callgrind
from bench.harness import CLOCK
from bench.peers import images
from bench.peers.host import TIMEOUT_S, BenchError, Host, booted
from bench.peers.systems.kubernetes_api import PODS, deployment
from bench.peers.systems.ours import Steersman
from bench.servers import Connection, request_of

REPLICAS: Final = 10
TIMERS: Final = callgrind.Timers(slowdown=10, long_s=1.5)  # an agent collects Events for a second
SETTLE_S: Final = 20.0
IDLE_S: Final = 20.0  # two periods of the slowest timers that fire
SOURCE_DIRECTORIES: Final = {"agent": "node", "member": "control"}
DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/default/deployments"
EVENTS: Final = "/api/v1/namespaces/default/events"


class _CountedCluster(Steersman):
    """A cluster whose agent and member come from a checkout, and run under callgrind."""

    def __init__(self, host: Host, checkout: Path) -> None:
        super().__init__(host)
        self._checkout = checkout
        self._idle_per_s = dict.fromkeys(SOURCE_DIRECTORIES, 0.0)

    def agent_command(self) -> list[str]:
        return self._command("agent")

    def member_command(self) -> list[str]:
        return [*self._command("member"), "--node-lease=1h"]

    def _command(self, server: str) -> list[str]:
        directory = self.host.directory / server  # for the dumps, and the pipes by which vgdb finds the server
        directory.mkdir()
        command = callgrind.server_command(self._checkout, SOURCE_DIRECTORIES[server], TIMERS, directory)
        return ["env", f"TMPDIR={directory}", *command]

    def _tell_callgrind(self, *command: str) -> None:
        for server in SOURCE_DIRECTORIES:
            self.host.run("env", f"TMPDIR={self.host.directory / server}", "vgdb", *command)

    def start_counting(self) -> None:
        self._tell_callgrind("instrumentation", "on")

    def measure_idle_rate(self) -> None:
        self._tell_callgrind("zero")
        time.sleep(IDLE_S)
        self._idle_per_s = {server: total / IDLE_S for server, total in self._totals().items()}

    def _totals(self) -> dict[str, int]:
        self._tell_callgrind("dump")
        return {server: callgrind.take_total(self.host.directory / server) for server in SOURCE_DIRECTORIES}

    async def count(self, request: bytes, status: int, watch: str, text: str, times: int) -> dict[str, float]:
        """Send a request, wait until a watch has shown a text so many times, and return the instructions for one pod."""
        revision = self.get(f"{PODS}?limit=1")["metadata"]["resourceVersion"]
        sender, watcher = [await Connection.open(self.port, self.tls) for _ in range(2)]
        events = watcher.follow(request_of("GET", f"{watch}?watch=true&resourceVersion={revision}"))
        self._tell_callgrind("zero")
        began = CLOCK.monotonic()
        await sender.expect(status, request)
        received = b""
        while received.count(text.encode()) < times:
            _, data = await asyncio.wait_for(events.get(), TIMEOUT_S)
            received += data
        await asyncio.sleep(SETTLE_S)
        seconds = CLOCK.monotonic() - began
        totals = self._totals()
        sender.close()
        watcher.close()
        return {server: (total - self._idle_per_s[server] * seconds) / REPLICAS for server, total in totals.items()}


async def _round(cluster: _CountedCluster, name: str) -> dict[str, dict[str, float]]:
    create = request_of("POST", DEPLOYMENTS, json.dumps(deployment(name, REPLICAS, images.SMALL)).encode())
    start = await cluster.count(create, 201, DEPLOYMENTS, f'"availableReplicas":{REPLICAS}', 1)
    events = cluster.get(f"{EVENTS}?fieldSelector=reason=Started")["items"]
    if sum(event["involvedObject"]["name"].startswith(name) for event in events) != REPLICAS:
        raise BenchError("the count ended before the pods' Events were stored: use an idle machine")
    deletion = await cluster.count(request_of("DELETE", f"{DEPLOYMENTS}/{name}"), 200, PODS, '"DELETED"', REPLICAS)
    return {"start": start, "deletion": deletion}


def measure(checkout: Path, rounds: int) -> Iterator[tuple[str, list[float]]]:
    """Yield the name of each figure, with the instructions for one pod in each round."""
    counts: dict[str, list[float]] = defaultdict(list)
    with (
        tempfile.TemporaryDirectory(prefix="steersman-callgrind-") as directory,
        booted(Path(directory, "host")) as host,
        images.registry(host, Path(directory, "registry"), 0),
    ):
        cluster = _CountedCluster(host, checkout)
        cluster.start()
        cluster.start_counting()
        uvloop.run(_round(cluster, "warm"))  # also pulls the image
        cluster.measure_idle_rate()
        for number in range(rounds):
            for step, by_server in uvloop.run(_round(cluster, f"work-{number}")).items():
                counts[step].append(sum(by_server.values()))
                for server, count in by_server.items():
                    counts[f"{step}, {server}"].append(count)
    yield from counts.items()
