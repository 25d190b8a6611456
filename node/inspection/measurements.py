"""Measures what makes a running pod or its node slow. All calls block."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from net.dns.failures import ReportRequest, count_lookups
from node.inspection.names import DNS_PORT
from node.metrics.host import Host
from node.metrics.sampler import Sampler
from node.runtime.oci.cgroups import container_path
from steersman.clock import Clock, parse_time
from steersman.types import Pod
from steersman_common.kubelet.state import PodLocal, Running
from steersman_common.nodes.inspections import ContainerLoad, NodeLoad, PodLoad

LOOKUP_WINDOW_S: Final = 120.0
CRASH_LOOP_WINDOW_S: Final = 330.0  # longer than the longest pause between restarts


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
        age_s = (self._clock.now() - parse_time(local.start_time)).total_seconds() if local.start_time else 0
        window_s = min(age_s, LOOKUP_WINDOW_S if containers else CRASH_LOOP_WINDOW_S)
        server, domains = (dns_ip, DNS_PORT), tuple(searches)
        failed = None if pod.spec.host_network else count_lookups(server, ReportRequest(local.ip, window_s, domains))
        used = None if failed is None else count_lookups(server, ReportRequest(local.ip, age_s, domains, services=True))
        services = tuple(name for name in used or () if name.endswith(".svc"))  # an older server reports its failures
        return PodLoad(containers, failed, self.node(), services)
