"""Compares the store's gRPC API with etcd's: three members each, mutual TLS, 1 KB values, fsync and the same timeouts.

The clusters run on loopback, one after the other, with the same client code (`clusters`). The members and the client
share two cores, so a rate mostly reflects their combined CPU time per operation.
"""

from __future__ import annotations

import asyncio
import itertools
import multiprocessing
import statistics
import sys
import tempfile
from collections.abc import Awaitable, Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import Any

import grpc
import grpc.aio

from bench.clusters import NODES, START_TIMEOUT_S, Cluster, Etcd, Ours, fresh, member_for
from bench.harness import CLOCK, Figure
from steersman.v1 import objects_pb2 as pb

SECONDS = 4.0  # the duration of each load test
PUT_CLIENTS = (1, 64, 256)
CLIENTS = 64  # concurrent clients in the other load tests
BATCH = 50  # writes in one call: enough that the call itself no longer counts
LISTED, PAGE = 10_000, 500
LIST_ROUNDS = 5
WATCHERS, WATCHED_WRITES = 1_000, 10
FAILOVERS = 5
STORED, STORED_BATCH = 100_000, 500
TRY_S = 0.3  # the timeout of a write during failover; both servers would otherwise hold it for longer

Results = dict[str, float]


async def _rate(clients: int, work: Callable[[int], Awaitable[Any]]) -> float:
    """Return the total calls per second of concurrent clients, each of which makes one call at a time."""
    done = 0
    begin = CLOCK.monotonic()

    async def client(number: int) -> None:
        nonlocal done
        while CLOCK.monotonic() < begin + SECONDS:
            await work(number)
            done += 1

    await asyncio.gather(*(client(number) for number in range(clients)))
    return done / (CLOCK.monotonic() - begin)


async def _create_batch(cluster: Ours, method: Any, count: int) -> None:
    """Create objects in one call. The call succeeds even if its writes fail, so check each result."""
    response = await method(cluster.batch([fresh("batch") for _ in range(count)]))
    for result in pb.BatchResponse.FromString(response).results:
        if result.HasField("error"):
            raise RuntimeError(f"a write in a batch failed: {result.error.message}")


async def _loads(cluster: Cluster, channels: list[grpc.aio.Channel], results: Results) -> None:
    puts = [cluster.method(channel, "put") for channel in channels]
    gets = [cluster.method(channel, "get") for channel in channels]
    await puts[0](cluster.put("seed"))
    calls = itertools.count()
    for clients in PUT_CLIENTS:

        def put(number: int, clients: int = clients) -> Any:
            return puts[member_for(number, clients, next(calls))](cluster.put(fresh("put")))

        results[f"puts {clients}"] = await _rate(clients, put)
    for _ in range(next(calls), LISTED, CLIENTS):  # on a slow machine, the loads create too few objects to list
        await asyncio.gather(*(put(number) for number in range(CLIENTS)))
    request = cluster.get("seed")
    results["gets"] = await _rate(CLIENTS, lambda n: gets[n % NODES](request))
    if isinstance(cluster, Ours):
        batches = [cluster.method(channel, "batch") for channel in channels]

        async def batched(number: int) -> None:
            await _create_batch(cluster, batches[number % NODES], BATCH)

        results["batched"] = BATCH * await _rate(CLIENTS, batched)


async def _list(cluster: Cluster, channels: list[grpc.aio.Channel], results: Results) -> None:
    """Measure the ms to list the first page, and the first `LISTED` objects, of those that the loads created."""
    for name, limit in (("page", PAGE), ("list", LISTED)):
        times = []
        for _ in range(LIST_ROUNDS):
            begin = CLOCK.monotonic()
            listed = await cluster.method(channels[0], "list")(cluster.list(limit))
            times.append((CLOCK.monotonic() - begin) * 1000)
            if (count := cluster.count(listed)) != limit:
                raise RuntimeError(f"{cluster.name} listed {count} objects instead of {limit}")
        results[name] = median(times)


async def _watch(cluster: Cluster, channels: list[grpc.aio.Channel], results: Results) -> None:
    """99th percentile of ms from a write's start until each of many watchers has it."""
    latencies: list[float] = []
    written = 0.0
    established = 0
    seen = 0
    progress = asyncio.Event()

    async def watcher(number: int) -> None:
        nonlocal established, seen
        first = True
        async for _ in cluster.watch(channels[number % NODES]):
            if first:
                established, first = established + 1, False
            else:
                latencies.append((CLOCK.monotonic() - written) * 1000)
                seen += 1
            progress.set()

    async def until(condition: Callable[[], bool]) -> None:
        while not condition():
            progress.clear()
            await progress.wait()

    watchers = [asyncio.ensure_future(watcher(number)) for number in range(WATCHERS)]
    try:
        async with asyncio.timeout(120):
            await until(lambda: established == WATCHERS)
            put = cluster.method(channels[0], "put")
            for number in range(-1, WATCHED_WRITES):
                seen, written = 0, CLOCK.monotonic()
                await put(cluster.put(fresh("watched")))
                await until(lambda: seen >= WATCHERS)  # noqa: B023 - it is waited for at once
                if number < 0:
                    latencies.clear()  # the first write only shows that every watch is established
    finally:
        for task in watchers:
            task.cancel()
        await asyncio.gather(*watchers, return_exceptions=True)
    results["watch"] = statistics.quantiles(latencies, n=100)[98]


async def _failover(cluster: Cluster, results: Results) -> None:
    """Seconds from kill -9 of the leader to the next acknowledged write, sent to a surviving member."""
    times = []
    for _ in range(FAILOVERS):
        leader = await cluster.leader()
        survivor = (leader + 1) % NODES
        async with cluster.channel(survivor) as channel, asyncio.timeout(START_TIMEOUT_S):
            put = cluster.method(channel, "put")
            await put(cluster.put(fresh("before")))
            cluster.kill(leader)
            begin = CLOCK.monotonic()
            while True:
                with suppress(grpc.aio.AioRpcError):
                    await put(cluster.put(fresh("after")), timeout=TRY_S)
                    break
                await asyncio.sleep(0.01)
            times.append(CLOCK.monotonic() - begin)
        cluster.start(leader)
        await cluster.serving(leader)
    results["failover"] = median(times)


async def _fill_and_restart(cluster: Ours, results: Results) -> None:
    """Store many objects. Then measure memory, and the recovery time after killing one member and all members."""
    async with cluster.channel(await cluster.leader()) as channel:
        batch = cluster.method(channel, "batch")
        for _ in range(STORED // STORED_BATCH // 4):
            await asyncio.gather(*(_create_batch(cluster, batch, STORED_BATCH) for _ in range(4)))
    results["memory"] = max(cluster.memory_mb(member) for member in cluster.processes)
    follower = (await cluster.leader() + 1) % NODES
    cluster.kill(follower)
    begin = CLOCK.monotonic()
    cluster.start(follower)
    await cluster.serving(follower)
    results["restart"] = CLOCK.monotonic() - begin
    cluster.stop()
    begin = CLOCK.monotonic()
    for member in range(NODES):
        cluster.start(member)
    for member in range(NODES):
        await cluster.serving(member)
    results["restart all"] = CLOCK.monotonic() - begin
    results["memory again"] = max(cluster.memory_mb(member) for member in cluster.processes)


async def start_cluster(cluster: Cluster) -> None:
    for member in range(NODES):
        cluster.start(member)
    for member in range(NODES):
        await cluster.serving(member)
    await cluster.writable()


async def _measure(kind: type[Cluster]) -> Results:
    results: Results = {}
    for parts in (("loads",), ("failover",), ("fill",)):
        if parts == ("fill",) and kind is not Ours:
            continue
        with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
            cluster = kind(Path(name))
            try:
                await start_cluster(cluster)
                if parts == ("loads",):
                    channels = [cluster.channel(member) for member in range(NODES)]
                    await _loads(cluster, channels, results)
                    await _list(cluster, channels, results)
                    await _watch(cluster, channels, results)
                    for channel in channels:
                        await channel.close()
                elif parts == ("failover",):
                    await _failover(cluster, results)
                elif isinstance(cluster, Ours):
                    await _fill_and_restart(cluster, results)
            finally:
                cluster.stop()
    return results


def _run(kind: type[Cluster]) -> Results:
    return asyncio.run(_measure(kind))


def _beside(
    label: str, unit: str, ours: float, etcd: float, *, min_ratio: float = 0.0, max_ratio: float = 0.0
) -> Figure:
    """Return a row that compares with etcd. A ratio limit of 0 is not checked."""
    ratio = ours / etcd
    if min_ratio:
        return Figure(label, ours, unit, "etcd", etcd, f"≥ {min_ratio:g} ×", ratio >= min_ratio)
    if max_ratio:
        return Figure(label, ours, unit, "etcd", etcd, f"≤ {max_ratio:g} ×", ratio <= max_ratio)
    return Figure(label, ours, unit, "etcd", etcd)


def _at_most(label: str, unit: str, value: float, limit: float) -> Figure:
    return Figure(label, value, unit, reach=f"≤ {limit:g} {unit}", good=value <= limit)


def run() -> list[Figure]:
    # Each system is measured in a new process, because gRPC breaks after a fork, and other benchmarks fork.
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        etcd = pool.submit(_run, Etcd).result()
        ours = pool.submit(_run, Ours).result()
    figures = []
    for clients in PUT_CLIENTS:
        figures.append(
            _beside(
                f"puts/s, {clients} client{'s' * (clients > 1)}, 1 KB",
                "1/s",
                ours[f"puts {clients}"],
                etcd[f"puts {clients}"],
                min_ratio=0.5 * (clients == 64),
            )
        )
    figures += [
        _beside(
            f"puts/s, {CLIENTS} clients, {BATCH} in a call", "1/s", ours["batched"], etcd["puts 64"], min_ratio=1.0
        ),
        _beside(
            f"linearizable gets/s, {CLIENTS} clients, any member", "1/s", ours["gets"], etcd["gets"], min_ratio=0.5
        ),
        _beside(f"list: the first page of {PAGE}", "ms", ours["page"], etcd["page"], max_ratio=1.0),
        _beside(f"list: {LISTED} objects of 1 KB whole", "ms", ours["list"], etcd["list"], max_ratio=1.0),
        _beside(f"one write seen by {WATCHERS} watchers, p99", "ms", ours["watch"], etcd["watch"]),
        _beside("leader killed to next acknowledged write", "s", ours["failover"], etcd["failover"], max_ratio=1.0),
        _at_most(f"restart of a member with {STORED} objects, to serving", "s", ours["restart"], 3.0),
        Figure("  of all three at once", ours["restart all"], "s"),
        _at_most(f"memory of a member with {STORED} objects of 1 KB", "MB", ours["memory"], 400.0),
        _at_most("  the same after the restart", "MB", ours["memory again"], 400.0),
    ]
    return figures


if __name__ == "__main__":
    from bench.harness import show

    show(run(), as_json="--json" in sys.argv)
