"""/stats/summary: the kubelet's Summary API (k8s.io/kubelet/pkg/apis/stats/v1alpha1). Pure.

`usageNanoCores` is the mean CPU usage between two readings, so `Rates` keeps each cgroup's previous reading.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from typing import Final

from steersman.clock import rfc3339
from steersman.document import Document
from steersman_node.metrics.cgroups import Cgroup
from steersman_node.metrics.host import Filesystem, Interface
from steersman_node.metrics.usage import ContainerReading, NodeReading, PodReading, Readings

MIN_RATE_INTERVAL_S: Final = 1.0  # a reading that comes sooner reuses the previous rate


class Rates:
    """CPU rates between readings."""

    def __init__(self) -> None:
        # By cgroup path: the reading's time, its CPU nanoseconds, and the last rate (-1 if there is none).
        self._before: dict[str, tuple[dt.datetime, int, int]] = {}

    def of(self, path: str, at: dt.datetime, cgroup: Cgroup) -> int | None:
        """Return the nanocores used since the previous reading, or None if there is no rate yet."""
        previous = self._before.get(path)
        if previous is None or cgroup.cpu_ns < previous[1]:
            self._before[path] = at, cgroup.cpu_ns, -1
            return None
        elapsed_s = (at - previous[0]).total_seconds()
        if elapsed_s < MIN_RATE_INTERVAL_S:
            return previous[2] if previous[2] >= 0 else None
        rate = int((cgroup.cpu_ns - previous[1]) / elapsed_s)
        self._before[path] = at, cgroup.cpu_ns, rate
        return rate

    def retain(self, paths: set[str]) -> None:
        """Forget all cgroups except these."""
        self._before = {path: reading for path, reading in self._before.items() if path in paths}


def document(readings: Readings, node_name: str, rates: Rates, *, only_cpu_and_memory: bool = False) -> Document:
    """Build the Summary document."""
    at, node = readings.at, readings.node
    builder = _SummaryBuilder(at, rates, node, only_cpu_and_memory)
    pods = [builder.pod(pod) for pod in readings.pods]
    rates.retain(
        {node.path, *(pod.path for pod in readings.pods), *(c.path for pod in readings.pods for c in pod.containers)}
    )
    stats: Document = {"nodeName": node_name, "startTime": rfc3339(node.started_at)}
    stats |= builder.cpu_and_memory(node.path, node.cgroup, available=max(0, node.memory - node.cgroup.working_set))
    if not only_cpu_and_memory:
        stats["network"] = _network(at, node.interfaces)
        stats["fs"] = _disk(at, node.disk, node.disk)
        stats["runtime"] = {"imageFs": _disk(at, node.disk, node.disk)}
    return {"node": stats, "pods": pods}


class _SummaryBuilder:
    """Builds the parts of one summary."""

    def __init__(self, at: dt.datetime, rates: Rates, node: NodeReading, brief: bool) -> None:
        self._at = at
        self._rates = rates
        self._node = node
        self._brief = brief

    def pod(self, pod: PodReading) -> Document:
        stats: Document = {
            "podRef": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
            "startTime": rfc3339(pod.started_at),
            "containers": [self._container(container) for container in pod.containers],
        }
        stats |= self.cpu_and_memory(pod.path, pod.cgroup)
        if self._brief:
            return stats
        if pod.interfaces is not None:
            stats["network"] = _network(self._at, pod.interfaces)
        usage = [part for c in pod.containers for part in (c.layer, c.logs) if part is not None]
        usage += [volume.taken for volume in pod.volumes if not volume.taken.capacity]
        stats["volume"] = [
            {"name": volume.name, **_disk(self._at, volume.taken, self._filesystem_of(volume.taken))}
            for volume in pod.volumes
        ]
        used = Filesystem(sum(part.used for part in usage), sum(part.inodes_used for part in usage))
        stats["ephemeral-storage"] = _disk(self._at, used, self._node.disk)
        stats["process_stats"] = {"process_count": sum(c.cgroup.processes for c in pod.containers)}
        return stats

    def _filesystem_of(self, usage: Filesystem) -> Filesystem:
        """Return a volume's own file system if it has one, else the node's."""
        return usage if usage.capacity else self._node.disk

    def _container(self, reading: ContainerReading) -> Document:
        stats: Document = {"name": reading.name, "startTime": rfc3339(reading.container.started_at)}
        stats |= self.cpu_and_memory(reading.path, reading.cgroup)
        if not self._brief:
            if reading.layer is not None:
                stats["rootfs"] = _disk(self._at, reading.layer, self._node.disk)
            if reading.logs is not None:
                stats["logs"] = _disk(self._at, reading.logs, self._node.disk)
        return stats

    def cpu_and_memory(self, path: str, cgroup: Cgroup, available: int | None = None) -> Document:
        cpu: Document = {"time": rfc3339(self._at), "usageCoreNanoSeconds": cgroup.cpu_ns}
        rate = self._rates.of(path, self._at, cgroup)
        if rate is not None:
            cpu["usageNanoCores"] = rate
        memory: Document = {
            "time": rfc3339(self._at),
            "usageBytes": cgroup.memory_usage,
            "workingSetBytes": cgroup.working_set,
            "rssBytes": cgroup.rss,
            "pageFaults": cgroup.page_faults,
            "majorPageFaults": cgroup.major_page_faults,
        }
        if available is None and cgroup.memory_limit:
            available = max(0, cgroup.memory_limit - cgroup.working_set)
        if available is not None:
            memory["availableBytes"] = available
        swap: Document = {"time": rfc3339(self._at), "swapUsageBytes": cgroup.swap}
        return {"cpu": cpu, "memory": memory, "swap": swap}


def _network(at: dt.datetime, interfaces: Sequence[Interface]) -> Document:
    all_stats = [
        {
            "name": interface.name,
            "rxBytes": interface.rx_bytes,
            "rxErrors": interface.rx_errors,
            "txBytes": interface.tx_bytes,
            "txErrors": interface.tx_errors,
        }
        for interface in interfaces
    ]
    main = next((stats for stats in all_stats if stats["name"] == "eth0"), all_stats[0] if all_stats else {})
    return {"time": rfc3339(at), **main, "interfaces": all_stats}


def _disk(at: dt.datetime, usage: Filesystem, disk: Filesystem) -> Document:
    return {
        "time": rfc3339(at),
        "availableBytes": disk.available,
        "capacityBytes": disk.capacity,
        "usedBytes": usage.used,
        "inodesFree": disk.inodes_free,
        "inodes": disk.inodes,
        "inodesUsed": usage.inodes_used,
    }
