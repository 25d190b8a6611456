"""Compares three members with the peer that users have: three kube-apiservers on three members of etcd.

Both get the same ConfigMaps of 1 KB from the same client, as JSON over HTTP/1.1 with mutual TLS. They run on loopback in
turns, with fsync and the same Raft timeouts (`clusters`). As with kubeadm, each kube-apiserver uses its own member of
etcd, and fails together with it. Kubernetes' controllers do not run. `python -m bench.kubestore --small` only checks
that every row runs.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress
from http import HTTPStatus
from pathlib import Path
from statistics import median, quantiles
from typing import Final, NamedTuple

import msgspec
import uvloop

from bench.apiserver import apiserver_argv
from bench.clusters import ETCD_PORT, NODES, START_TIMEOUT_S, Etcd, Ours, config_map, fresh, member_for
from bench.harness import CLOCK, Figure, show
from bench.servers import Connection, request_of
from bench.store import CLIENTS, LIST_ROUNDS, LISTED, SECONDS, TRY_S, WATCHED_WRITES, WATCHERS, start_cluster
from steersman_common.process.limits import allow_all_open_files

CONFIG_MAPS: Final = "/api/v1/namespaces/default/configmaps"
PEERS: Final = Path(__file__).parents[1] / ".tools/peers/bin"
APISERVER: Final = shutil.which("kube-apiserver", path=f"{PEERS}{os.pathsep}{os.environ['PATH']}")
POLL_S: Final = 0.01


class Size(NamedTuple):
    rounds: int = 3  # each starts both clusters anew, and ends with one failover
    seconds: float = SECONDS  # of each load
    listed: int = LISTED
    watchers: int = WATCHERS


class Kubernetes(Etcd):
    """Three members of etcd, each with a kube-apiserver."""

    name = "Kubernetes"

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._apiservers: dict[int, subprocess.Popen[bytes]] = {}

    def rest_port(self, member: int) -> int:
        return ETCD_PORT + 10 * member + 3

    def start(self, member: int) -> None:
        super().start(member)
        _, *flags = apiserver_argv(self.pki, self.rest_port(member), f"https://{self.address(member)}")
        files = {"cafile": "ca.crt", "certfile": "member.crt", "keyfile": "member.key"}
        flags += (f"--etcd-{flag}={self.pki / file}" for flag, file in files.items())
        with (self.directory / f"apiserver-log-{member}").open("ab") as log:
            self._apiservers[member] = subprocess.Popen((str(APISERVER), *flags), stdout=log, stderr=log)

    def kill(self, member: int) -> None:
        apiserver = self._apiservers.pop(member)
        apiserver.kill()
        super().kill(member)
        apiserver.wait()


def _create(name: str) -> bytes:
    return request_of("POST", CONFIG_MAPS, msgspec.json.encode(config_map(name)))


class Client:
    """Measures one running cluster."""

    def __init__(self, cluster: Ours | Kubernetes, size: Size) -> None:
        self._cluster = cluster
        self._size = size
        self._tls = ssl.create_default_context(cafile=cluster.pki / "ca.crt")
        self._tls.load_cert_chain(cluster.pki / "admin.crt", cluster.pki / "admin.key")

    @asynccontextmanager
    async def _connections(self, count: int) -> AsyncIterator[list[Connection]]:
        """Connect to the members in turn."""
        connections: list[Connection] = []
        try:
            for number in range(count):
                connections.append(await self._connect(number % NODES))
            yield connections
        finally:
            for connection in connections:
                connection.close()

    async def _connect(self, member: int) -> Connection:
        return await Connection.open(self._cluster.rest_port(member), self._tls)

    async def _repeat(self, member: int, request: Callable[[], bytes], status: int, try_s: float | None) -> None:
        """Send requests until one has this status."""
        async with asyncio.timeout(2 * START_TIMEOUT_S):
            while True:
                with suppress(OSError):  # including TimeoutError
                    async with asyncio.timeout(try_s):
                        with closing(await self._connect(member)) as connection:
                            if (await connection.ask(request()))[0] == status:
                                return
                await asyncio.sleep(POLL_S if try_s else 20 * POLL_S)

    async def ready(self) -> None:
        for member in range(NODES):
            await self._repeat(member, lambda: request_of("GET", "/readyz"), HTTPStatus.OK, None)
        await self._repeat(0, lambda: _create("seed"), HTTPStatus.CREATED, None)

    async def load(self, clients: int, request: Callable[[], bytes], status: int) -> tuple[float, float]:
        """Return the requests per second and their p99 in ms, for clients that each send one at a time."""
        latencies: list[float] = []
        async with self._connections(max(clients, NODES)) as connections:
            began = CLOCK.monotonic()

            async def run_client(number: int) -> None:
                while (sent := CLOCK.monotonic()) < began + self._size.seconds:
                    index = number if clients > 1 else member_for(number, clients, len(latencies))
                    await connections[index].expect(status, request())
                    latencies.append(CLOCK.monotonic() - sent)

            await asyncio.gather(*map(run_client, range(clients)))
            return len(latencies) / (CLOCK.monotonic() - began), _p99_ms(latencies)

    async def fill(self) -> None:
        """Create the objects that are listed. This also warms the servers up."""
        numbers = iter(range(self._size.listed - 1))  # beside the seed

        async def create(connection: Connection) -> None:
            for _ in numbers:
                await connection.expect(HTTPStatus.CREATED, _create(fresh("listed")))

        async with self._connections(CLIENTS) as connections:
            await asyncio.gather(*map(create, connections))

    async def list_ms(self) -> float:
        times = []
        async with self._connections(NODES) as connections:
            for connection in itertools.islice(itertools.cycle(connections), LIST_ROUNDS):
                began = CLOCK.monotonic()
                body = await connection.expect(HTTPStatus.OK, request_of("GET", CONFIG_MAPS))
                times.append(CLOCK.monotonic() - began)
                if (count := len(msgspec.json.decode(body)["items"])) < self._size.listed:
                    raise RuntimeError(f"{self._cluster.name} listed {count} objects instead of {self._size.listed}")
        return 1e3 * median(times)

    async def watch_ms(self) -> float:
        """Return the p99 of the time from a write's start until each watcher has it."""
        latencies: list[float] = []
        async with self._connections(self._size.watchers + 1) as (writer, *watchers), asyncio.timeout(120):
            created = msgspec.json.decode(await writer.expect(HTTPStatus.CREATED, _create(fresh("watched"))))
            watch = request_of("GET", f"{CONFIG_MAPS}?watch=1&resourceVersion={created['metadata']['resourceVersion']}")
            queues = [watcher.follow(watch) for watcher in watchers]
            for number in range(WATCHED_WRITES + 1):
                name, began = fresh("watched"), CLOCK.monotonic()
                await writer.expect(HTTPStatus.CREATED, _create(name))
                arrivals = [await _arrival(queue, name) for queue in queues]
                if number:  # the first write only shows that every watch is established
                    latencies += (arrival - began for arrival in arrivals)
        return _p99_ms(latencies)

    async def failover_s(self) -> float:
        leader = await self._cluster.leader()
        began = CLOCK.monotonic()
        self._cluster.kill(leader)
        await self._repeat((leader + 1) % NODES, lambda: _create(fresh("after")), HTTPStatus.CREATED, TRY_S)
        return CLOCK.monotonic() - began


async def _arrival(queue: asyncio.Queue[tuple[float, bytes]], name: str) -> float:
    received = b""
    while True:
        arrived, data = await queue.get()
        received += data
        if f'"{name}"'.encode() in received:
            return arrived


def _p99_ms(seconds: list[float]) -> float:
    return 1e3 * quantiles(seconds, n=100, method="inclusive")[98]


async def _measure(cluster: Ours | Kubernetes, size: Size) -> list[Figure]:
    client = Client(cluster, size)
    await start_cluster(cluster)
    await client.ready()
    await client.fill()
    list_ms = await client.list_ms()
    single, _ = await client.load(1, lambda: _create(fresh("put")), HTTPStatus.CREATED)
    many, p99_ms = await client.load(CLIENTS, lambda: _create(fresh("put")), HTTPStatus.CREATED)
    gets, _ = await client.load(CLIENTS, lambda: request_of("GET", f"{CONFIG_MAPS}/seed"), HTTPStatus.OK)
    return [
        Figure("writes, 1 client", single, "1/s"),
        Figure(f"writes, {CLIENTS} clients", many, "1/s"),
        Figure("  their 99th percentile", p99_ms, "ms"),
        Figure(f"linearizable gets, {CLIENTS} clients, any member", gets, "1/s"),
        Figure(f"list of {size.listed:,} objects", list_ms, "ms"),
        Figure(f"one write seen by {size.watchers:,} watchers, p99", await client.watch_ms(), "ms"),
        Figure("leader killed to next acknowledged write", await client.failover_s(), "s"),
    ]


def _one_round(kind: type[Ours | Kubernetes], size: Size) -> list[Figure]:
    print(f"  measuring {kind.name} …", file=sys.stderr, flush=True)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        cluster = kind(Path(directory))
        try:
            return uvloop.run(_measure(cluster, size))
        finally:
            cluster.stop()


def run(size: Size | None = None) -> list[Figure]:
    if APISERVER is None:
        sys.exit("bench: kube-apiserver must be in .tools/peers/bin or on the PATH: see bench/README.md")
    size = size or Size()
    allow_all_open_files()
    rounds = [(_one_round(Ours, size), _one_round(Kubernetes, size)) for _ in range(size.rounds)]
    figures = []
    for row, first in enumerate(rounds[0][0]):
        ours = median(own[row].value for own, _ in rounds)
        theirs = median(peer[row].value for _, peer in rounds)
        figures.append(Figure(first.what, ours, first.unit, Kubernetes.name, theirs))
    return figures


if __name__ == "__main__":
    show(run(Size(1, 1.0, 300, 30) if "--small" in sys.argv else Size()), as_json="--json" in sys.argv)
