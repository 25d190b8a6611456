"""Samples and what they say of rates, with control groups and time in the test's hand."""

from __future__ import annotations

import asyncio
import datetime as dt
from dataclasses import dataclass, field, replace
from typing import cast

from steersman.clock import ManualClock
from steersman.v1 import node_pb2
from steersman_node.metrics.cgroups import Cgroup
from steersman_node.metrics.host import Host
from steersman_node.metrics.sampler import Sampler
from steersman_node.runtime.interface import Container, ContainerKey, Runtime
from steersman_node.runtime.oci.cgroups import container_path

S = 1_000_000_000  # nanoseconds


@dataclass
class Groups:
    """A host whose control groups are what the test says."""

    found: dict[str, Cgroup] = field(default_factory=dict)
    own: Cgroup = field(default_factory=Cgroup)

    def cgroup(self, path: str) -> Cgroup | None:
        return self.found.get(path)

    def stayed_below_limits(self, path: str) -> bool:
        return not self.found[path].failures

    def node(self) -> Cgroup:
        return self.own


@dataclass
class Running:
    """A runtime of which only what runs counts."""

    every: list[Container] = field(default_factory=list)

    async def containers(self) -> list[Container]:
        return self.every


class Bench:
    def __init__(self) -> None:
        self.clock = ManualClock()
        self.groups, self.running = Groups(), Running()
        self.sent: list[node_pb2.ResourceSamples] = []
        self.oom_killed: dict[ContainerKey, bool] = {}
        runtime, host = cast(Runtime, self.running), cast(Host, self.groups)
        self.sampler = Sampler(
            runtime, host, "parent", self.clock, self._send, 15.0, oom_killed=self.oom_killed.__setitem__
        )

    def _send(self, message: node_pb2.AgentMessage) -> bool:
        self.sent.append(message.samples)
        return True

    def run(self, pod: str, name: str = "main", *, attempt: int = 0, age: float = 0.0) -> Container:
        key = ContainerKey(f"uid-{pod}", "default", pod, name, attempt)
        started = self.clock.now() - dt.timedelta(seconds=age)
        container = Container(key.stem, key, "busybox", "", "", 1, started)
        self.running.every.append(container)
        return container

    def use(self, container: Container, cpu_s: float, memory: int = 1 << 20) -> None:
        path = container_path("parent", container.key.pod_uid, container.id)
        self.groups.found[path] = Cgroup(cpu_ns=round(cpu_s * S), memory_usage=memory)

    async def sample(self) -> node_pb2.ResourceSamples:
        return await self.sampler.sample()


async def test_an_oom_kill_in_a_running_container_is_reported_once_and_not_again_by_the_next_agent() -> None:
    bench = Bench()
    adopted, started = bench.run("adopted", age=100.0), bench.run("started")
    for kills, expected in ((1, [started.key]), (1, []), (2, [adopted.key, started.key])):
        for container in (adopted, started):
            bench.groups.found[container_path("parent", container.key.pod_uid, container.id)] = Cgroup(oom_kills=kills)
        bench.oom_killed.clear()
        await bench.sample()
        assert list(bench.oom_killed) == expected


async def test_an_oom_kill_is_reported_as_the_nodes_if_no_limit_was_reached() -> None:
    bench = Bench()
    below, above = bench.run("below"), bench.run("above")
    for container, failures in ((below, 0), (above, 1)):
        path = container_path("parent", container.key.pod_uid, container.id)
        bench.groups.found[path] = Cgroup(oom_kills=1, failures=failures)
    await bench.sample()
    assert bench.oom_killed == {below.key: True, above.key: False}


async def test_a_sample_has_the_cpu_time_of_its_window() -> None:
    bench = Bench()
    web = bench.run("web", age=100.0)
    bench.use(web, 5.0, 3 << 20)
    await bench.sample()
    bench.clock.advance(15.0)
    bench.use(web, 8.0, 4 << 20)
    bench.groups.own = Cgroup(cpu_ns=9 * S, memory_usage=10 << 20, inactive_file=1 << 20)
    samples = await bench.sample()
    (pod,) = samples.pods
    assert (pod.namespace, pod.name, pod.uid, [c.name for c in pod.containers]) == (
        "default",
        "web",
        "uid-web",
        ["main"],
    )
    usage = pod.containers[0].usage
    assert (usage.cpu_ns, usage.window_ms, usage.window_cpu_ns) == (8 * S, 15_000, 3 * S)
    assert usage.memory_bytes == 4 << 20
    assert samples.node.memory_bytes == 9 << 20
    assert (samples.node.window_ms, samples.node.window_cpu_ns) == (15_000, 9 * S)
    assert samples.interval_ms == 15_000


async def test_a_new_container_is_averaged_over_its_life_once_that_is_a_second() -> None:
    bench = Bench()
    old, young = bench.run("old", age=4.0), bench.run("young", age=0.5)
    bench.use(old, 2.0)
    bench.use(young, 0.4)
    samples = {pod.name: pod.containers[0].usage for pod in (await bench.sample()).pods}
    assert (samples["old"].window_ms, samples["old"].window_cpu_ns) == (4000, 2 * S)
    assert samples["young"].window_ms == 0, "no rate of half a second's start"


async def test_a_restart_starts_over_and_an_exited_container_is_not_reported() -> None:
    bench = Bench()
    first = bench.run("web", age=60.0)
    bench.use(first, 30.0)
    await bench.sample()
    bench.running.every = [replace(first, pid=0)]
    bench.groups.found.clear()
    bench.clock.advance(15.0)
    assert list((await bench.sample()).pods) == []
    second = bench.run("web", attempt=1, age=2.0)
    bench.use(second, 0.5)
    (pod,) = (await bench.sample()).pods
    assert (pod.containers[0].usage.window_ms, pod.containers[0].usage.window_cpu_ns) == (2000, S // 2)


async def test_a_new_leader_is_sent_the_last_samples_with_their_age() -> None:
    bench = Bench()
    bench.sampler.session_began()
    assert bench.sent == [], "nothing was measured yet"
    web = bench.run("web", age=10.0)
    bench.use(web, 1.0)
    await bench.sample()
    bench.clock.advance(6.5)
    bench.sampler.session_began()
    first, again = bench.sent
    assert (first.age_ms, again.age_ms) == (0, 6500)
    assert again.pods == first.pods


async def test_a_round_that_fails_is_followed_by_the_next() -> None:
    bench = Bench()
    rounds = 0

    async def containers() -> list[Container]:
        nonlocal rounds
        rounds += 1
        if rounds == 2:
            raise RuntimeError("a bug")
        return []

    bench.running.containers = containers  # type: ignore[method-assign]
    slept: list[float] = []

    async def sleep(seconds: float) -> None:
        slept.append(seconds)
        bench.clock.advance(seconds)
        if len(slept) == 4:
            raise asyncio.CancelledError

    sampler = Sampler(
        cast(Runtime, bench.running), cast(Host, bench.groups), "p", bench.clock, bench._send, 15.0, sleep
    )
    try:
        await sampler.run()
    except asyncio.CancelledError:
        pass
    assert slept == [1.0, 15.0, 15.0, 15.0], "the second reading comes soon, for the node's first rates"
    assert rounds == 4
    assert len(bench.sent) == 3


async def test_throttling_is_forgotten_after_a_minute() -> None:
    bench, seen = Bench(), []
    container = bench.run("web")
    for periods in range(0, 900, 150):
        cgroup = Cgroup(periods=periods, throttled_periods=min(periods, 150))
        bench.groups.found[container_path("parent", container.key.pod_uid, container.id)] = cgroup
        await bench.sample()
        seen.append(bench.sampler.throttling(container.id))
    assert seen == [(0, 0), (150, 150), (300, 150), (450, 150), (600, 150), (600, 0)]
