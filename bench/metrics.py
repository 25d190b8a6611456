"""Measures the agent's CPU usage for the metrics of 100 idle pods, and the age of the leader's samples."""

from __future__ import annotations

import asyncio
import re
import ssl

import aiohttp

from bench.harness import CLOCK, Figure, at_most, cpu_s, on_host, running_lab
from bench.pods import _started as start_pods
from steersman.client import AsyncClient
from steersman_lab import hosts
from steersman_lab.topology import Topology

PODS = 100
SPAN_S = 60.0  # four intervals
SCRAPE_S = 15.0
CPU_LIMIT = 5.0  # per cent of a core
AGE_LIMIT_S = 15.5  # one interval, plus delivery


async def _cpu_percent(pid: int, topology: Topology, *, scraped: bool) -> float:
    """Return a process's CPU usage in per cent of a core. With `scraped`, /metrics/cadvisor is scraped meanwhile."""
    began, used = CLOCK.monotonic(), cpu_s(pid)
    while CLOCK.monotonic() - began < SPAN_S:
        if scraped:
            on_host(topology, "node-1", "curl -sf -o /dev/null http://127.0.0.1:10248/metrics/cadvisor")
        await asyncio.sleep(SCRAPE_S)
    return 100 * (cpu_s(pid) - used) / (CLOCK.monotonic() - began)


async def _max_sample_age(topology: Topology) -> float:
    """Return the maximum age of a node's sample on the leader, polled four times a second for two intervals."""
    pki, oldest = topology.directory / "pki", 0.0
    tls = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    url = f"https://127.0.0.1:{topology.rest_port}/metrics"
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as session:
        for _ in range(round(2 * SCRAPE_S * 4)):
            async with session.get(url) as answer:
                age = re.search(r"^steersman_usage_age_seconds\{.*\} (.*)$", await answer.text(), re.MULTILINE)
            assert age is not None, "the leader has no sample"
            oldest = max(oldest, float(age[1]))
            await asyncio.sleep(0.25)
    return oldest


async def measure(topology: Topology) -> list[Figure]:
    pid = hosts.services(topology, topology.host("node-1"))["node"]
    async with AsyncClient.connect(topology.name) as client:
        await start_pods(client, PODS)
        await asyncio.sleep(SCRAPE_S)  # let the agent finish the work of starting the pods
        quiet = await _cpu_percent(pid, topology, scraped=False)
        scraped = await _cpu_percent(pid, topology, scraped=True)
        oldest = await _max_sample_age(topology)
    return [
        at_most(f"agent's CPU with {PODS} pods, measuring every 15 s", quiet, "% of a core", CPU_LIMIT),
        at_most("the same, /metrics/cadvisor read every 15 s", scraped, "% of a core", CPU_LIMIT),
        at_most("greatest age of a sample that the autoscaler sees", oldest, "s", AGE_LIMIT_S),
    ]


def run() -> list[Figure]:
    with running_lab(1, 1) as topology:
        return asyncio.run(measure(topology))
