"""Measures what makes a running pod or its node slow. All calls block."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from steersman.clock import Clock, parse_time
from steersman.types import Pod
from steersman_common.kubelet.state import PodLocal, Running
from steersman_common.nodes.inspections import ContainerLoad, NodeLoad, PodLoad
from steersman_net.dns.failures import ReportRequest, count_lookups
from steersman_node.inspection.names import DNS_PORT
from steersman_node.metrics.host import Host
from steersman_node.metrics.sampler import Sampler
from steersman_node.runtime.oci.cgroups import container_path

LOOKUP_WINDOW_S: Final = 120.0
CRASH_LOOP_WINDOW_S: Final = 330.0  # longer than the longest pause between restarts
MIN_RETRIES: Final = 3
RETRY_WINDOW_S: Final = 45.0  # a program that has not looked a name up for this long has given up
START_UP_S: Final = 15.0  # many programs try optional names while they start


class Meter:
    """Reads the cgroups of pods, the node's kernel and the node's DNS server."""

    def __init__(self, host: Host, sampler: Sampler, cgroup_parent: str, clock: Clock) -> None:
        self._host = host
        self._sampler = sampler
        self._parent = cgroup_parent
        self._clock = clock

    def node(self) -> NodeLoad:
        return NodeLoad(self._host.stalls(self._host.node_cgroup), *self._host.tracked_connections())

    def pod(self, pod: Pod, local: PodLocal, dns_ip: str, searches: Sequence[str]) -> PodLoad:
        containers = {}
        for container in local.every():
            path = container_path(self._parent, pod.uid, container.container_id)
            if isinstance(container.state, Running) and (cgroup := self._host.cgroup(path, full=True)):
                containers[container.name] = ContainerLoad(
                    *self._sampler.throttling(container.container_id),
                    memory_bytes=cgroup.rss,
                    memory_limit=cgroup.memory_limit,
                    zombies=max(0, cgroup.threads - self._host.live_threads(path)),
                    stalls=self._host.stalls(path),
                )
        # Before the pod started, its address may have been another pod's.
        age_s = self._age_s(local.start_time) if local.start_time else 0
        window_s = min(age_s, LOOKUP_WINDOW_S if containers else CRASH_LOOP_WINDOW_S)
        server, domains = (dns_ip, DNS_PORT), tuple(searches)
        failed = None if pod.spec.host_network else count_lookups(server, ReportRequest(local.ip, window_s, domains))
        used = None if failed is None else count_lookups(server, ReportRequest(local.ip, age_s, domains, services=True))
        services = tuple(used or ())
        starts = [container.state.started_at for container in local.every() if isinstance(container.state, Running)]
        running_s = min(map(self._age_s, starts), default=age_s)
        retried = None
        if failed is not None:
            retried = retried_names(server, ReportRequest(local.ip, running_s, domains), failed | (used or {}))
        return PodLoad(containers, failed, self.node(), services, retried=retried)

    def _age_s(self, time: str) -> float:
        return (self._clock.now() - parse_time(time)).total_seconds()


def retried_names(server: tuple[str, int], run: ReportRequest, counts: Mapping[str, int]) -> tuple[str, ...] | None:
    """Return the names that a pod has looked up repeatedly, and again lately, or None if that is not known.

    `run` covers the time since the last of its containers started.
    """
    repeated = [name for name, count in counts.items() if count >= MIN_RETRIES]
    window_s = min(run.seconds - START_UP_S, RETRY_WINDOW_S)
    if window_s <= 0:
        return None
    if not repeated:
        return ()
    recent: set[str] = set()
    for services in (False, True):
        report = count_lookups(server, ReportRequest(run.client, window_s, run.searches, services))
        if report is None:
            return None
        recent.update(report)
    return tuple(name for name in repeated if name in recent)
