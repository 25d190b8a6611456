"""The agent's measurements of real containers."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from unittest.mock import Mock

import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman.clock import ManualClock, SystemClock
from steersman_node.metrics import cadvisor, resource
from steersman_node.metrics.host import Host
from steersman_node.metrics.sampler import Sampler
from steersman_node.metrics.usage import Reader, Size
from steersman_node.runtime.interface import Resources
from steersman_node.runtime.oci.cgroups import container_path
from tests.support.patience import wait_until

MIB = 1 << 20


def process_fields(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat that follow the program's name."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def cpu_seconds(pid: int) -> float:
    """Return a process's CPU time. The agent reads its cgroup instead, so this is an independent measurement."""
    user_ticks, system_ticks = map(int, process_fields(pid)[11:13])
    return (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")


def suspend(pid: int) -> None:
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: process_fields(pid)[0] == "T")


def resume_for(pid: int, cpu_s: float) -> float:
    """Run a suspended process for at least this CPU time, and return the time that it used."""
    before = cpu_seconds(pid)
    os.kill(pid, signal.SIGCONT)
    wait_until(lambda: cpu_seconds(pid) - before >= cpu_s)
    suspend(pid)
    return cpu_seconds(pid) - before


def new_sampler(bench, send=lambda _message: True) -> Sampler:
    return Sampler(bench.runtime, Host(), bench.cgroup, SystemClock(), send)


def new_reader(bench) -> Reader:
    logs = bench.directory / "logs"
    pods = bench.directory / "pods"
    return Reader(bench.runtime, Host(), bench.cgroup, logs, pods, Size(2, 4 << 30), ManualClock())


async def idle_container(bench, script: str = "true", **settings):
    """Return a container that has finished a script, and now sleeps."""
    container = await bench.run("sh", "-c", f"{script}; echo ready; sleep 100; echo woke", **settings)
    await bench.printed(container, "ready")
    return container


async def cadvisor_metrics(bench) -> dict[str, float]:
    """Return the container's values on /metrics/cadvisor."""
    page = cadvisor.render(await new_reader(bench).read(), {})
    samples = [sample for family in text_string_to_metric_families(page) for sample in family.samples]
    return {sample.name: sample.value for sample in samples if sample.labels.get("container") == "main"}


@pytest.mark.release
async def test_cpu_time_is_within_a_tenth_of_the_process_time(bench):
    container = await bench.run("sh", "-c", "echo ready; while :; do :; done")
    await bench.printed(container, "ready")
    sampler = new_sampler(bench)
    suspend(container.pid)
    await sampler.sample()
    used_s = resume_for(container.pid, cpu_s=1.5)

    samples = await sampler.sample()

    assert samples.pods[0].containers[0].usage.window_cpu_ns / 1e9 == pytest.approx(used_s, rel=0.1)
    assert samples.node.window_cpu_ns / 1e9 > 0.9 * used_s, "the node's time includes that of its containers"


@pytest.mark.release
async def test_memory_includes_what_the_process_has_allocated(bench):
    allocated = 24 * MIB
    await idle_container(bench, f"TEXT=$(head -c {allocated} /dev/zero | tr '\\0' x)")
    sampler = new_sampler(bench)
    await sampler.sample()
    samples = await sampler.sample()
    assert allocated < samples.pods[0].containers[0].usage.memory_bytes < 2 * allocated


async def test_samples_are_sent_to_the_control_plane(bench):
    send = Mock(return_value=True)
    sampler = new_sampler(bench, send)
    await sampler.sample()
    samples = await sampler.sample()
    assert send.call_args.args[0].samples == samples


async def test_metrics_have_the_cpu_time_and_the_memory_limit(bench):
    container = await idle_container(bench, resources=Resources(memory_limit=64 * MIB))
    metrics = await cadvisor_metrics(bench)
    assert metrics["container_cpu_usage_seconds_total"] > 0
    assert metrics["container_spec_memory_limit_bytes"] == 64 * MIB
    assert f'pod="{container.key.pod}"' in resource.render(await new_reader(bench).read())


async def test_metrics_count_the_files_that_a_container_wrote(bench):
    await idle_container(bench, "dd if=/dev/zero of=/file bs=1M count=8 2>/dev/null")
    metrics = await cadvisor_metrics(bench)
    assert metrics["container_fs_usage_bytes"] >= 8 * MIB


async def test_metrics_count_processes_and_sockets(bench):
    container = await idle_container(bench, "nc -l -p 7000 & true")
    cgroup = container_path(bench.cgroup, container.key.pod_uid, container.id)

    def is_listening() -> bool:
        _files, sockets = Host().open_files(cgroup)
        return sockets > 0

    wait_until(is_listening)
    metrics = await cadvisor_metrics(bench)
    assert metrics["container_threads"] >= metrics["container_processes"] >= 2
    assert metrics["container_file_descriptors"] > metrics["container_sockets"] >= 1


async def test_a_volume_is_measured_with_its_subdirectories(bench):
    container = await idle_container(bench)
    scratch = bench.directory / "pods" / container.key.pod_uid / "volumes" / "scratch"
    (scratch / "below").mkdir(parents=True)
    (scratch / "below" / "file").write_bytes(b"x" * 3 * MIB)

    readings = await new_reader(bench).read()

    (volume,) = readings.pods[0].volumes
    assert volume.name == "scratch"
    assert volume.taken.inodes_used == 3  # two directories and the file
    assert 3 * MIB <= volume.taken.used < 4 * MIB


async def test_the_loopback_interface_is_not_reported(bench):
    await idle_container(bench, "ping -c 1 127.0.0.1 >/dev/null")
    readings = await new_reader(bench).read()
    assert readings.pods[0].interfaces == []


async def test_requests_at_the_same_time_share_one_measurement(bench):
    reader = new_reader(bench)
    assert await reader.read() is await reader.read()


async def test_a_container_that_has_exited_is_not_reported(bench):
    await bench.ended("true")
    assert not (await new_sampler(bench).sample()).pods
    assert not (await new_reader(bench).read()).pods
