"""Periodically samples the resource usage of the node, its containers and its volumes, and sends it to the leader.

Each sample includes the length of its measurement window, so a CPU rate can be computed from a single message. A new
container's first window is its whole lifetime, if that is at least `MIN_WINDOW_S`. The last samples are resent with
their age when a session begins, so a new leader need not wait for the next interval.

The sampler also notices OOM kills in containers that continue to run. On cgroup v1 the kernel kills only one process, and
nothing else would report that.

A round reads only a few files per container, all in one thread.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from steersman.clock import Clock
from steersman.v1 import node_pb2
from steersman_node.metrics.cgroups import Cgroup
from steersman_node.metrics.host import Host
from steersman_node.runtime.interface import Container, ContainerKey, Runtime, RuntimeFailure
from steersman_node.runtime.oci.cgroups import container_path
from steersman_node.settings.agent import METRICS_INTERVAL_S

log = logging.getLogger(__name__)

# The minimum window of a container's first sample; a shorter one would mostly measure startup.
MIN_WINDOW_S: Final = 1.0
FIRST_S: Final = 1.0  # the interval between the agent's first two rounds
THROTTLING_WINDOW_S: Final = 60.0
NODE: Final = ""  # the node's key among the containers' ids

Send = Callable[[node_pb2.AgentMessage], bool]


@dataclass(frozen=True, slots=True)
class Reading:
    """A CPU time counter at a monotonic time."""

    at: float
    cpu_ns: int


def usage(cgroup: Cgroup, at: float, before: Reading | None) -> node_pb2.UsageSample:
    """Build a sample. It has no rate window if there is no previous reading or the counter has decreased."""
    sample = node_pb2.UsageSample(cpu_ns=cgroup.cpu_ns, memory_bytes=cgroup.working_set)
    if before is not None and at > before.at and cgroup.cpu_ns >= before.cpu_ns:
        sample.window_ms = max(1, round((at - before.at) * 1e3))
        sample.window_cpu_ns = cgroup.cpu_ns - before.cpu_ns
    return sample


class Sampler:
    """Measures one node."""

    def __init__(
        self,
        runtime: Runtime,
        host: Host,
        cgroup_parent: str,
        clock: Clock,
        send: Send,
        interval_s: float = METRICS_INTERVAL_S,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        claims: Callable[[], Sequence[node_pb2.ClaimSample]] = tuple,
        oom_killed: Callable[[ContainerKey, bool], None] = lambda _key, _by_node: None,
        requests: Callable[[], Awaitable[node_pb2.RequestCounts]] | None = None,
    ) -> None:
        self.interval_s = interval_s
        self.cgroups: dict[ContainerKey, str] = {}  # the paths of the containers that ran at the last measurement
        self._runtime = runtime
        self._host = host
        self._parent = cgroup_parent
        self._clock = clock
        self._send = send
        self._claims = claims
        self._requests = requests
        self._sleep = sleep
        self._oom_killed = oom_killed
        self._began = clock.now()
        self._oom_kills: dict[str, int] = {}  # by container ID
        self._before: dict[str, Reading] = {}
        self._periods: dict[str, list[tuple[int, int]]] = {}  # recent (total, throttled) CPU periods, by container ID
        self._last: tuple[float, node_pb2.ResourceSamples] | None = None

    async def run(self) -> None:
        """Sample until cancelled."""
        await self._try_sample()
        await self._sleep(min(FIRST_S, self.interval_s))  # rates need two samples, so take the second one early
        due = self._clock.monotonic()
        while True:
            await self._try_sample()
            due = max(due + self.interval_s, self._clock.monotonic())
            await self._sleep(due - self._clock.monotonic())

    async def _try_sample(self) -> None:
        try:
            await self.sample()
        except RuntimeFailure as error:
            log.debug("cannot sample resource usage: %s", error)
        except Exception:
            log.exception("sampling resource usage failed")

    async def sample(self) -> node_pb2.ResourceSamples:
        """Measure once, and send it if there is a session. Raises RuntimeFailure."""
        running = [container for container in await self._runtime.containers() if container.running]
        self.cgroups = {each.key: container_path(self._parent, each.key.pod_uid, each.id) for each in running}
        previous_kills = self._oom_kills
        sampled_at, samples = await asyncio.to_thread(self._measure, running)
        for container in running:
            kills = self._oom_kills.get(container.id, 0)
            # Kills from before the agent started were reported by the previous agent.
            if kills > previous_kills.get(container.id, 0 if container.started_at >= self._began else kills):
                path = container_path(self._parent, container.key.pod_uid, container.id)
                self._oom_killed(container.key, self._host.stayed_below_limits(path))
        samples.claims.extend(self._claims())
        if self._requests is not None:
            samples.requests.CopyFrom(await self._requests())
        self._last = sampled_at, samples
        self._send(node_pb2.AgentMessage(samples=samples))
        return samples

    def session_began(self) -> None:
        """Send the last samples to the current leader."""
        if self._last is not None:
            sampled_at, samples = self._last
            resent = node_pb2.ResourceSamples()
            resent.CopyFrom(samples)
            resent.age_ms = round((self._clock.monotonic() - sampled_at) * 1e3)
            self._send(node_pb2.AgentMessage(samples=resent))

    def throttling(self, container_id: str) -> tuple[int, int]:
        """Return the number of a container's recent CPU periods, and of the throttled ones among them."""
        counts = self._periods.get(container_id, [(0, 0)])
        return counts[-1][0] - counts[0][0], counts[-1][1] - counts[0][1]

    def _measure(self, running: Sequence[Container]) -> tuple[float, node_pb2.ResourceSamples]:
        """Read the cgroups, and return the time and the samples. Blocks."""
        samples = node_pb2.ResourceSamples(interval_ms=round(self.interval_s * 1e3))
        before, self._before = self._before, {}
        self._oom_kills = {}
        periods, history_length = {}, max(1, round(THROTTLING_WINDOW_S / self.interval_s))
        wall = self._clock.now()
        pods: dict[str, node_pb2.PodSample] = {}
        for container in running:
            key = container.key
            cgroup = self._host.cgroup(container_path(self._parent, key.pod_uid, container.id))
            if cgroup is None:
                continue  # the container has exited meanwhile
            at = self._clock.monotonic()
            previous = before.get(container.id)
            if previous is None:
                age = (wall - container.started_at).total_seconds()
                previous = Reading(at - age, 0) if age >= MIN_WINDOW_S else None
            self._before[container.id] = Reading(at, cgroup.cpu_ns)
            self._oom_kills[container.id] = cgroup.oom_kills
            periods[container.id] = [
                *self._periods.get(container.id, ())[-history_length:],
                (cgroup.periods, cgroup.throttled_periods),
            ]
            pod = pods.get(key.pod_uid)
            if pod is None:
                pod = pods[key.pod_uid] = samples.pods.add(namespace=key.namespace, name=key.pod, uid=key.pod_uid)
            pod.containers.add(name=key.container, usage=usage(cgroup, at, previous))
        self._periods = periods
        node = self._host.node()
        at = self._clock.monotonic()
        if node is not None:
            self._before[NODE] = Reading(at, node.cpu_ns)
            samples.node.CopyFrom(usage(node, at, before.get(NODE)))
        return at, samples
