"""The pages that are made of readings, and the machine's files that these come from."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from steersman_node.metrics import NodeMetrics, cadvisor, resource, summary
from steersman_node.metrics.cgroups import Cgroup, DiskIo
from steersman_node.metrics.host import Filesystem, Interface, block_device, machine, parse_net_dev
from steersman_node.metrics.kubelet import KubeletSeries
from steersman_node.metrics.probes import ProbeMetrics
from steersman_node.metrics.usage import ContainerReading, NodeReading, PodReading, Readings
from steersman_node.metrics.volumes import VolumeReading
from steersman_node.runtime import metrics as runtime
from steersman_node.runtime.interface import Container, ContainerKey

AT = dt.datetime(2026, 1, 2, 3, 4, 5, tzinfo=dt.UTC)
KEY = ContainerKey("u1", "shop", "web", "main")
ETH0 = Interface("eth0", 1000, 10, 1, 2, 2000, 20, 3, 4)
DISK = Filesystem(600, 7, 1000, 400, 100, 93)


def readings(cpu_ns: int = 1_500_000_000, at: dt.datetime = AT) -> Readings:
    group = Cgroup(
        cpu_ns=cpu_ns,
        memory_usage=5 << 20,
        inactive_file=1 << 20,
        cpu_quota_us=20_000,
        cpu_period_us=100_000,
        memory_limit=64 << 20,
    )
    container = Container(KEY.stem, KEY, "docker.io/library/web:v1", "", "", 42, AT)
    part = ContainerReading(container, f"/s/podu1/{KEY.stem}", group, Filesystem(4096, 3), Filesystem(512, 1), 12, 5)
    volumes = VolumeReading("scratch", Filesystem(100, 2)), VolumeReading("in-memory", Filesystem(7, 1, 64, 57, 9, 8))
    pod = PodReading("u1", "shop", "web", "/s/podu1", group, AT, (ETH0,), (part,), volumes)
    node = NodeReading("/", Cgroup(cpu_ns=9_000_000_000, memory_usage=1 << 30), (ETH0,), DISK, 4 << 30, 0, 2, AT)
    return Readings(at, node, (pod,))


def samples(text: str) -> dict[tuple[str, frozenset[tuple[str, str]]], float]:
    """By Prometheus' own parser, which refuses what Prometheus would."""
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def test_cadvisors_series_have_its_labels() -> None:
    found = samples(cadvisor.render(readings(), {"boot_id": "b", "machine_id": "m", "system_uuid": "s"}))
    of_container = {
        "container": "main",
        "id": f"/s/podu1/{KEY.stem}",
        "image": "docker.io/library/web:v1",
        "name": KEY.stem,
        "namespace": "shop",
        "pod": "web",
    }
    of_pod = {"container": "", "id": "/s/podu1", "image": "", "name": "", "namespace": "shop", "pod": "web"}
    of_node = {"container": "", "id": "/", "image": "", "name": "", "namespace": "", "pod": ""}

    def value(name: str, labels: dict[str, str], **more: str) -> float:
        return found[name, frozenset({**labels, **more}.items())]

    assert value("container_cpu_usage_seconds_total", of_container, cpu="total") == 1.5
    assert value("container_cpu_usage_seconds_total", of_node, cpu="total") == 9.0
    assert value("container_memory_working_set_bytes", of_container) == 4 << 20
    assert value("container_spec_memory_limit_bytes", of_container) == 64 << 20
    assert value("container_spec_cpu_quota", of_container) == 20_000
    assert value("container_fs_usage_bytes", of_container, device="") == 4096
    of_sandbox = of_pod | {"image": "pause", "name": "u1"}
    assert value("container_network_receive_bytes_total", of_sandbox, interface="eth0") == 1000
    assert value("container_network_transmit_packets_dropped_total", of_sandbox, interface="eth0") == 4
    assert value("container_start_time_seconds", of_container) == AT.timestamp()
    assert (value("container_file_descriptors", of_container), value("container_sockets", of_container)) == (12, 5)
    assert found["machine_cpu_cores", frozenset({"boot_id": "b", "machine_id": "m", "system_uuid": "s"}.items())] == 2
    assert not any(name.startswith("container_network") and ("container", "main") in labels for name, labels in found)


def written_bytes(of: Readings) -> dict[str, float]:
    """The node's written bytes by device."""
    return {
        dict(labels)["device"]: value
        for (name, labels), value in samples(cadvisor.render(of, {})).items()
        if name == "container_fs_writes_bytes_total" and ("id", "/") in labels
    }


def test_disk_transfers_are_exported_by_device() -> None:
    node = replace(readings().node, cgroup=Cgroup(disks={"8:0": DiskIo(1, 2, 3, 4), "8:16": DiskIo(5, 6, 7, 8)}))
    two_disks = Readings(AT, node, (), {"8:0": "/dev/sda", "8:16": "/dev/sdb"})
    assert written_bytes(two_disks) == {"/dev/sda": 2, "/dev/sdb": 6}


def test_a_cgroup_without_transfers_has_zero_for_the_nodes_disk() -> None:
    assert written_bytes(Readings(AT, replace(readings().node, disk_name="/dev/vda"), ())) == {"/dev/vda": 0}


@pytest.mark.parametrize(("number", "path"), [("8:0", "/dev/sda"), ("8:1", "/dev/sda"), ("0:42", "")])
def test_a_device_number_gives_its_whole_disk(tmp_path: Path, number: str, path: str) -> None:
    (tmp_path / "sda" / "sda1").mkdir(parents=True)
    (tmp_path / "sda" / "sda1" / "partition").touch()
    (tmp_path / "8:0").symlink_to("sda")
    (tmp_path / "8:1").symlink_to("sda/sda1")
    assert block_device(number, tmp_path) == path


def test_the_resource_page_shows_nodes_pods_and_containers() -> None:
    found = samples(resource.render(readings()))
    where = {("namespace", "shop"), ("pod", "web")}
    assert found["node_cpu_usage_seconds_total", frozenset()] == 9.0
    assert found["pod_cpu_usage_seconds_total", frozenset(where)] == 1.5
    assert found["container_memory_working_set_bytes", frozenset({*where, ("container", "main")})] == 4 << 20
    assert found["scrape_error", frozenset()] == found["resource_scrape_error", frozenset()] == 0


def test_the_summary_shows_rates_from_its_second_reading_on() -> None:
    rates = summary.Rates()
    first = summary.document(readings(), "node-1", rates)
    assert "usageNanoCores" not in first["pods"][0]["cpu"]
    later = summary.document(readings(2_500_000_000, AT + dt.timedelta(seconds=10)), "node-1", rates)
    pod = later["pods"][0]
    assert pod["podRef"] == {"name": "web", "namespace": "shop", "uid": "u1"}
    assert pod["cpu"]["usageNanoCores"] == pod["containers"][0]["cpu"]["usageNanoCores"] == 100_000_000
    assert pod["memory"]["availableBytes"] == (64 - 4) << 20
    assert pod["ephemeral-storage"]["usedBytes"] == 4096 + 512 + 100, "what is in memory is on no disk"
    stats = {one["name"]: (one["usedBytes"], one["capacityBytes"]) for one in pod["volume"]}
    assert stats == {"scratch": (100, 1000), "in-memory": (7, 64)}
    assert later["node"]["network"]["name"] == "eth0"
    brief = summary.document(readings(), "node-1", summary.Rates(), only_cpu_and_memory=True)
    assert set(brief["pods"][0]["containers"][0]) == {"name", "startTime", "cpu", "memory", "swap"}


NET_DEV = """Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0     0       0          0
  eth0: 1000      10    1    2    0     0          0         0     2000      20    3    4    0     0       0          0
"""


def test_interfaces_are_read_without_the_loopback() -> None:
    assert parse_net_dev(NET_DEV) == [ETH0]
    assert parse_net_dev("") == []


@pytest.mark.parametrize("stat", ["cpu  100 20 30 4000 50 6 4 9 0 0\ncpu0 1 2 3 4 5 6 7 8 9 0\n"])
def test_a_machine_is_busy_when_it_is_not_idle(stat: str) -> None:
    meminfo = "MemTotal:  1000 kB\nMemFree:  400 kB\nInactive(file):  100 kB\nAnonPages:  50 kB\n"
    found = machine(stat, meminfo, "pgfault 5\npgmajfault 1\n")
    assert found.cpu_ns == (100 + 20 + 30 + 6 + 4) * 10_000_000
    assert (found.memory_usage, found.working_set) == (600 << 10, 500 << 10)
    assert (found.page_faults, found.major_page_faults) == (5, 1)


def test_a_kubelets_dashboards_find_their_series() -> None:
    agent = NodeMetrics()
    agent.phase.labels("total").observe(0.4)
    agent.phase.labels("volumes").observe(9)
    runtime.OPERATION_SECONDS.labels("create_sandbox").observe(0.02)
    registry = CollectorRegistry()
    registry.register(KubeletSeries("node-1", agent.phase, lambda: [(2, 0), (0, 1)]))
    found = samples(generate_latest(registry).decode())
    assert found["kubelet_node_name", frozenset({("node", "node-1")})] == 1
    assert found["kubelet_running_pods", frozenset()] == 1
    assert found["kubelet_running_containers", frozenset({("container_state", "running")})] == 2
    assert found["kubelet_running_containers", frozenset({("container_state", "exited")})] == 1
    assert found["kubelet_pod_start_duration_seconds_bucket", frozenset({("le", "0.5")})] == 1
    assert found["kubelet_pod_start_duration_seconds_sum", frozenset()] == 0.4
    assert found["kubelet_pod_worker_duration_seconds_sum", frozenset({("operation_type", "create")})] == 0.4
    assert found["storage_operation_duration_seconds_sum", frozenset({("operation_name", "volume_mount")})] == 9
    sandboxes = frozenset({("operation_type", "run_podsandbox")})
    assert (
        found["kubelet_runtime_operations_total", sandboxes]
        == found["kubelet_runtime_operations_duration_seconds_count", sandboxes]
        >= 1
    )


def test_probes_are_counted_for_each_container_until_its_pod_is_gone() -> None:
    probes = ProbeMetrics()
    probes.count(KEY, "Liveness", "failure", 0.01)
    where = {"namespace": "shop", "pod": "web", "container": "main", "probe_type": "Liveness"}
    found = samples(generate_latest(probes.registry).decode())
    assert found["prober_probe_total", frozenset((where | {"pod_uid": "u1", "result": "failed"}).items())] == 1
    assert found["prober_probe_duration_seconds_sum", frozenset(where.items())] == 0.01
    probes.forget("u1", "shop", "web")
    assert samples(generate_latest(probes.registry).decode()) == {}
