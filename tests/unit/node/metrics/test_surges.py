"""Which patterns of CPU usage an agent reports as surges."""

import asyncio
from types import SimpleNamespace

import pytest

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_node.metrics.surges import SurgeWatch
from steersman_node.runtime.interface import ContainerKey


async def reports(start_s, end_s, millicores, key="uid/"):
    """Return what is sent in each second, while two containers of a pod are busy for a time."""
    clock, sent = ManualClock(), {}
    zero = clock.monotonic()

    def cpu_ns(_path):
        return round(max(0, min(clock.monotonic() - zero, end_s) - start_s) * millicores * 1e6)

    def send(message):
        sent[round(clock.monotonic() - zero)] = dict(message.cpu_surges.millicores)

    cgroups = {ContainerKey("uid", "default", "web", name, 0): name for name in ("main", "sidecar")}
    sampler = SimpleNamespace(cgroups=cgroups, interval_s=15)
    watch = SurgeWatch(sampler, SimpleNamespace(cpu_ns=cpu_ns), clock, send, asyncio.sleep)
    for second in range(20):
        if second % 15 == 0:
            watch.follow(node_pb2.CpuRates(millicores={key: 55}))
        await watch.check()
        clock.advance(1)
    return sent


@pytest.mark.parametrize("start_s", [0, 0.5, 4.01, 4.99, 14.5])
async def test_a_burst_of_one_second_is_no_surge(start_s):
    assert await reports(start_s, start_s + 1, 64_000) == {}


async def test_a_surge_is_reported_when_it_begins_when_thresholds_are_renewed_and_when_it_ends():
    assert await reports(5, 17, 100) == {8: {"uid/": 200}, 15: {"uid/": 200}, 18: {}}


async def test_a_containers_threshold_ignores_the_other_containers():
    assert await reports(5, 17, 50, "uid/main") == {}
