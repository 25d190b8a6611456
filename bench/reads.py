"""Measures a member's CPU time for reads from a growing store, and for writes with a growing number of watchers.

The baseline is a minimal server that only sends the same number of objects.
"""

from __future__ import annotations

import asyncio
import json
from typing import Final

import uvloop

from bench.harness import CLOCK, Figure
from bench.servers import Connection, Server, member_and_floor, request_of, run_load
from steersman_common.process.limits import allow_all_open_files

OBJECTS: Final = 10_000, 100_000
WATCHERS: Final = 100, 1_000
PAGE: Final = 500
REPEATS: Final = 100
EVERYWHERE: Final = "/api/v1/configmaps"
NAMESPACE: Final = "/api/v1/namespaces/default/configmaps"


def _creation(number: int) -> bytes:
    metadata = {"name": f"read-{number}", "labels": {"half": str(number % 2)}}
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": "v" * 180}}
    return request_of("POST", NAMESPACE, json.dumps(document, separators=(",", ":")).encode())


async def _fill(server: Server, count: int) -> None:
    first, server.created = server.created, count
    await run_load(server, count - first, lambda number: _creation(first + number), 201)


async def _list_ms(server: Server, query: str, items: int) -> float:
    connection, request = await Connection.open(server.port, server.tls), request_of("GET", f"{EVERYWHERE}?{query}")
    body = await connection.expect(200, request)  # the first request builds the index
    assert len(json.loads(body)["items"]) == items, body[:300]
    used = server.cpu_s
    for _ in range(REPEATS):
        await connection.expect(200, request)
    connection.close()
    return (server.cpu_s - used) / REPEATS * 1e3


async def _longest_wait_ms(server: Server) -> float:
    """Return the worst latency of repeated GETs while another client lists all objects."""
    lister, other = [await Connection.open(server.port, server.tls) for _ in range(2)]
    listing, longest = asyncio.ensure_future(lister.expect(200, request_of("GET", EVERYWHERE))), 0.0
    while not listing.done():
        began = CLOCK.monotonic()
        await other.expect(200, request_of("GET", f"{NAMESPACE}/read-0"))
        longest = max(longest, CLOCK.monotonic() - began)
    await listing
    lister.close()
    other.close()
    return longest * 1e3


async def _write_us(server: Server, count: int) -> float:
    """Return the CPU microseconds per write with `count` watchers. Each write waits until all watchers have its event."""
    writer, *watchers = [await Connection.open(server.port, server.tls) for _ in range(count + 1)]
    watch = request_of("GET", f"{NAMESPACE}?watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan")
    streams = [watcher.follow(watch) for watcher in watchers]
    for stream in streams:
        await stream.get()  # the headers
    used = server.cpu_s
    for _ in range(REPEATS):
        await writer.expect(201, _creation(server.created))
        server.created += 1
        for stream in streams:
            await stream.get()
    used = server.cpu_s - used
    for connection in (writer, *watchers):
        connection.close()
    return used / REPEATS * 1e6


def _row(label: str, value: float, floor: float, unit: str, reach: float) -> Figure:
    return Figure(label, value, unit, "floor", floor, f"≤ {reach:g} {unit}", value <= reach)


async def _run() -> list[Figure]:
    figures = []
    async with member_and_floor() as (member, bare):
        for count in WATCHERS:
            ours, floor = [
                (await _write_us(server, count) - await _write_us(server, 0)) / count for server in (member, bare)
            ]
            figures.append(_row(f"a write at {count:,} watchers: CPU a watcher", ours, floor, "µs", 25))
        await _fill(bare, 2 * PAGE)
        for count in OBJECTS:
            await _fill(member, count)
            for label, query, items, reach in (
                (f"{PAGE} by a label that half have", f"limit={PAGE}&labelSelector=half%3D1", PAGE, 4),
                ("one by name, in all namespaces", "fieldSelector=metadata.name%3Dread-77", 1, 1),
            ):
                ours, floor = await _list_ms(member, query, items), await _list_ms(bare, f"limit={items}", items)
                figures.append(_row(f"of {count:,}, {label}: CPU", ours, floor, "ms", reach))
            figures.append(
                Figure(f"all {count:,} are listed: others wait at most", await _longest_wait_ms(member), "ms")
            )
    return figures


def run() -> list[Figure]:
    allow_all_open_files()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(_run())
