"""Renders /metrics/cadvisor, with the metric names and labels of the kubelet's cAdvisor. Pure.

Dashboards depend on these conventions: `container` is empty for a pod's own cgroup. The cgroup "/", without a pod or
namespace, is the node. `name` is the runtime's container ID. Network series belong to the pod. With containerd they
come from its pause container, so they have an `image` and a `name` too.

Values that are not measured are omitted, not reported as 0.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from steersman_net.plan import OWN_LINKS, is_pod_link
from steersman_node.metrics.cgroups import Cgroup, DiskIo
from steersman_node.metrics.exposition import Page, labels
from steersman_node.metrics.host import Filesystem, Interface
from steersman_node.metrics.usage import ContainerReading, PodReading, Readings

COUNTER, GAUGE = "counter", "gauge"
S_PER_NS: Final = 1e-9
SANDBOX_IMAGE: Final = "pause"

FAMILIES: Final[Mapping[str, tuple[str, str]]] = {
    "cadvisor_version_info": (GAUGE, "Constant 1, labelled with the host's kernel and operating system versions."),
    "container_cpu_cfs_periods_total": (COUNTER, "Number of elapsed CPU quota periods."),
    "container_cpu_cfs_throttled_periods_total": (COUNTER, "Number of CPU quota periods in which the container was throttled."),
    "container_cpu_cfs_throttled_seconds_total": (COUNTER, "Total time in seconds for which the container was throttled."),
    "container_cpu_system_seconds_total": (COUNTER, "Total system CPU time in seconds."),
    "container_cpu_usage_seconds_total": (COUNTER, "Total CPU time in seconds."),
    "container_cpu_user_seconds_total": (COUNTER, "Total user CPU time in seconds."),
    "container_file_descriptors": (GAUGE, "Number of open file descriptors."),
    "container_fs_inodes_free": (GAUGE, "Number of free inodes."),
    "container_fs_inodes_total": (GAUGE, "Total number of inodes."),
    "container_fs_limit_bytes": (GAUGE, "Capacity of the file system in bytes."),
    "container_fs_reads_bytes_total": (COUNTER, "Bytes read from block devices."),
    "container_fs_reads_total": (COUNTER, "Number of completed reads from block devices."),
    "container_fs_usage_bytes": (GAUGE, "Bytes used by the writable layer or, for the node, its file system."),
    "container_fs_writes_bytes_total": (COUNTER, "Bytes written to block devices."),
    "container_fs_writes_total": (COUNTER, "Number of completed writes to block devices."),
    "container_last_seen": (GAUGE, "Time of this measurement, in seconds since the Unix epoch."),
    "container_memory_cache": (GAUGE, "Bytes of page cache."),
    "container_memory_failcnt": (COUNTER, "Number of times that memory usage hit the limit."),
    "container_memory_failures_total": (COUNTER, "Page faults."),
    "container_memory_kernel_usage": (GAUGE, "Bytes of kernel memory in use."),
    "container_memory_mapped_file": (GAUGE, "Bytes of files mapped into memory."),
    "container_memory_max_usage_bytes": (GAUGE, "Peak memory usage in bytes."),
    "container_memory_rss": (GAUGE, "Bytes of anonymous memory."),
    "container_memory_swap": (GAUGE, "Bytes swapped out."),
    "container_memory_usage_bytes": (GAUGE, "Memory usage in bytes, including the page cache."),
    "container_memory_working_set_bytes": (GAUGE, "Memory usage minus inactive file pages, in bytes."),
    "container_network_receive_bytes_total": (COUNTER, "Bytes received."),
    "container_network_receive_errors_total": (COUNTER, "Errors while receiving."),
    "container_network_receive_packets_dropped_total": (COUNTER, "Packets dropped while receiving."),
    "container_network_receive_packets_total": (COUNTER, "Packets received."),
    "container_network_transmit_bytes_total": (COUNTER, "Bytes sent."),
    "container_network_transmit_errors_total": (COUNTER, "Errors while sending."),
    "container_network_transmit_packets_dropped_total": (COUNTER, "Packets dropped while sending."),
    "container_network_transmit_packets_total": (COUNTER, "Packets sent."),
    "container_oom_events_total": (COUNTER, "Number of processes killed by the OOM killer."),
    "container_processes": (GAUGE, "Number of processes."),
    "container_scrape_error": (GAUGE, "1 if there was an error while collecting container metrics, otherwise 0."),
    "container_sockets": (GAUGE, "Number of open sockets."),
    "container_spec_cpu_period": (GAUGE, "Length of the CPU quota period in microseconds."),
    "container_spec_cpu_quota": (GAUGE, "CPU quota per period in microseconds."),
    "container_spec_cpu_shares": (GAUGE, "CPU shares: the container's relative weight under CPU contention."),
    "container_spec_memory_limit_bytes": (GAUGE, "Memory limit in bytes, or 0 if there is none."),
    "container_spec_memory_reservation_limit_bytes": (GAUGE, "Memory reservation (soft limit) in bytes, or 0 if there is none."),
    "container_start_time_seconds": (GAUGE, "Start time, in seconds since the Unix epoch."),
    "container_threads": (GAUGE, "Number of threads."),
    "container_threads_max": (GAUGE, "Maximum number of threads, or 0 if there is no limit."),
    "machine_cpu_cores": (GAUGE, "Number of logical CPU cores."),
    "machine_memory_bytes": (GAUGE, "Total memory of the machine in bytes."),
    "machine_scrape_error": (GAUGE, "1 if there was an error while collecting machine metrics, otherwise 0."),
    "machine_swap_bytes": (GAUGE, "Total swap space of the machine in bytes."),
}  # fmt: skip


def render(readings: Readings, identity: Mapping[str, str]) -> str:
    """Render the series. `identity` holds boot_id, machine_id, system_uuid, os and kernel."""
    page = Page(FAMILIES)
    at = readings.at.timestamp()
    page.add(
        "cadvisor_version_info",
        labels({"kernelVersion": identity.get("kernel", ""), "osVersion": identity.get("os", "")}),
        1,
    )
    _node(page, readings, identity, at)
    for pod in readings.pods:
        _pod(page, pod, readings, at)
        for container in pod.containers:
            _container(page, container, readings, at)
    page.add("container_scrape_error", "", 0)
    return page.text()


def _node(page: Page, readings: Readings, identity: Mapping[str, str], at: float) -> None:
    node = readings.node
    machine = labels({name: identity.get(name, "") for name in ("boot_id", "machine_id", "system_uuid")})
    page.add("machine_cpu_cores", machine, node.cpus)
    page.add("machine_memory_bytes", machine, node.memory)
    page.add("machine_swap_bytes", machine, node.swap)
    page.add("machine_scrape_error", "", 0)
    base_labels = {"container": "", "id": "/", "image": "", "name": "", "namespace": "", "pod": ""}
    _usage(page, base_labels, node.cgroup)
    _disk_io(page, base_labels, node.cgroup, readings)
    # The links of the pod network would count the same packets several times.
    outer = [link for link in node.interfaces if link.name not in OWN_LINKS and not is_pod_link(link.name)]
    _interfaces(page, base_labels, outer)
    _disk(page, base_labels, node.disk, node.disk)
    label_text = labels(base_labels)
    page.add("container_last_seen", label_text, at)
    page.add("container_start_time_seconds", label_text, node.started_at.timestamp())


def _pod(page: Page, pod: PodReading, readings: Readings, at: float) -> None:
    base_labels = _labels("", pod.path, "", "", pod.namespace, pod.name)
    label_text = labels(base_labels)
    _usage(page, base_labels, pod.cgroup)
    _disk_io(page, base_labels, pod.cgroup, readings)
    _limits(page, label_text, pod.cgroup)
    _interfaces(page, base_labels | {"image": SANDBOX_IMAGE, "name": pod.uid}, pod.interfaces or ())
    page.add("container_last_seen", label_text, at)
    page.add("container_start_time_seconds", label_text, pod.started_at.timestamp())


def _container(page: Page, reading: ContainerReading, readings: Readings, at: float) -> None:
    container, cgroup = reading.container, reading.cgroup
    key = container.key
    base_labels = _labels(key.container, reading.path, container.image, container.id, key.namespace, key.pod)
    label_text = labels(base_labels)
    _usage(page, base_labels, cgroup)
    _disk_io(page, base_labels, cgroup, readings)
    _limits(page, label_text, cgroup)
    page.add("container_file_descriptors", label_text, reading.files)
    page.add("container_sockets", label_text, reading.sockets)
    page.add("container_processes", label_text, cgroup.processes)
    page.add("container_threads", label_text, cgroup.threads)
    page.add("container_threads_max", label_text, cgroup.threads_max)
    if reading.layer is not None:
        _disk(page, base_labels, reading.layer, readings.node.disk)
    page.add("container_last_seen", label_text, at)
    page.add("container_start_time_seconds", label_text, container.started_at.timestamp())


def _labels(container: str, path: str, image: str, name: str, namespace: str, pod: str) -> dict[str, str]:
    return {"container": container, "id": path, "image": image, "name": name, "namespace": namespace, "pod": pod}


def _usage(page: Page, base_labels: Mapping[str, str], cgroup: Cgroup) -> None:
    label_text = labels(base_labels)
    add = page.add
    add("container_cpu_usage_seconds_total", labels({**base_labels, "cpu": "total"}), _seconds(cgroup.cpu_ns))
    add("container_cpu_user_seconds_total", label_text, _seconds(cgroup.cpu_user_ns))
    add("container_cpu_system_seconds_total", label_text, _seconds(cgroup.cpu_system_ns))
    add("container_memory_usage_bytes", label_text, cgroup.memory_usage)
    add("container_memory_working_set_bytes", label_text, cgroup.working_set)
    add("container_memory_rss", label_text, cgroup.rss)
    add("container_memory_cache", label_text, cgroup.cache)
    add("container_memory_mapped_file", label_text, cgroup.mapped_file)
    add("container_memory_swap", label_text, cgroup.swap)
    add("container_memory_kernel_usage", label_text, cgroup.kernel)
    if cgroup.memory_peak:
        add("container_memory_max_usage_bytes", label_text, cgroup.memory_peak)
    add("container_memory_failcnt", label_text, cgroup.failures)
    for kind, count in (("pgfault", cgroup.page_faults), ("pgmajfault", cgroup.major_page_faults)):
        add(
            "container_memory_failures_total",
            labels({**base_labels, "failure_type": kind, "scope": "hierarchy"}),
            count,
        )
    add("container_oom_events_total", label_text, cgroup.oom_kills)


def _disk_io(page: Page, base_labels: Mapping[str, str], cgroup: Cgroup, readings: Readings) -> None:
    """A cgroup that has not used a disk yet has zeros for the node's disk."""
    disks = {readings.block_devices.get(number) or number: counts for number, counts in cgroup.disks.items()}
    for device, counts in (disks or {readings.node.disk_name: DiskIo()}).items():
        label_text = labels({**base_labels, "device": device})
        page.add("container_fs_reads_bytes_total", label_text, counts.read_bytes)
        page.add("container_fs_reads_total", label_text, counts.reads)
        page.add("container_fs_writes_bytes_total", label_text, counts.written_bytes)
        page.add("container_fs_writes_total", label_text, counts.writes)


def _limits(page: Page, label_text: str, cgroup: Cgroup) -> None:
    if cgroup.cpu_quota_us:
        page.add("container_spec_cpu_quota", label_text, cgroup.cpu_quota_us)
        page.add("container_cpu_cfs_periods_total", label_text, cgroup.periods)
        page.add("container_cpu_cfs_throttled_periods_total", label_text, cgroup.throttled_periods)
        page.add("container_cpu_cfs_throttled_seconds_total", label_text, _seconds(cgroup.throttled_ns))
    page.add("container_spec_cpu_period", label_text, cgroup.cpu_period_us)
    page.add("container_spec_cpu_shares", label_text, cgroup.cpu_shares)
    page.add("container_spec_memory_limit_bytes", label_text, cgroup.memory_limit)
    page.add("container_spec_memory_reservation_limit_bytes", label_text, cgroup.memory_reservation)


def _interfaces(page: Page, base_labels: Mapping[str, str], interfaces: Sequence[Interface]) -> None:
    for interface in interfaces:
        label_text = labels({**base_labels, "interface": interface.name})
        for direction, prefix in (("receive", "rx"), ("transmit", "tx")):
            for name, counter in (
                ("bytes", "bytes"),
                ("packets", "packets"),
                ("errors", "errors"),
                ("packets_dropped", "dropped"),
            ):
                page.add(
                    f"container_network_{direction}_{name}_total", label_text, getattr(interface, f"{prefix}_{counter}")
                )


def _disk(page: Page, base_labels: Mapping[str, str], usage: Filesystem, disk: Filesystem) -> None:
    label_text = labels({**base_labels, "device": ""})
    page.add("container_fs_usage_bytes", label_text, usage.used)
    page.add("container_fs_limit_bytes", label_text, disk.capacity)
    page.add("container_fs_inodes_total", label_text, disk.inodes)
    page.add("container_fs_inodes_free", label_text, disk.inodes_free)


def _seconds(nanoseconds: int) -> float:
    return nanoseconds * S_PER_NS
