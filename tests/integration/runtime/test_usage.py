"""What a real container uses, as the agent measures it, against what the kernel says of the process itself."""

from __future__ import annotations

import os
import signal
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from node.metrics import cadvisor, resource
from node.metrics.host import Host
from node.metrics.sampler import Sampler
from node.metrics.usage import Reader, Size
from node.runtime.interface import Resources
from node.runtime.oci.cgroups import container_path
from steersman.clock import ManualClock, SystemClock
from tests.support.patience import wait_until

HELD = 24 << 20  # bytes of memory that the container holds
BURN = f"X=$(head -c {HELD} /dev/zero | tr '\\0' x); echo held; while :; do :; done"


def cpu_seconds(pid: int) -> float:
    """A process' CPU time, from its own file: not what is tested."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def freeze(pid: int) -> None:
    """Stop a process; it uses nothing while it is measured."""
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T")


def burnt(pid: int, seconds: float) -> float:
    """Let a frozen process use so much more, and freeze it again; answers how much it was."""
    began = cpu_seconds(pid)
    os.kill(pid, signal.SIGCONT)
    wait_until(lambda: cpu_seconds(pid) - began >= seconds)
    freeze(pid)
    return cpu_seconds(pid) - began


def reader_of(bench) -> Reader:
    """Reads the containers of a test as an agent reads those of its node."""
    logs, pods = bench.directory / "logs", bench.directory / "pods"
    return Reader(bench.runtime, Host(), bench.cgroup, logs, pods, Size(2, 4 << 30), ManualClock())


async def test_cpu_and_memory_are_measured_within_a_tenth(bench):
    container = await bench.run("sh", "-c", BURN, resources=Resources(cpu_limit=700, memory_limit=128 << 20))
    await bench.printed(container, "held")
    sent = []
    sampler = Sampler(bench.runtime, Host(), bench.cgroup, SystemClock(), lambda message: bool(sent.append(message)))
    freeze(container.pid)
    await sampler.sample()
    truth = burnt(container.pid, 1.5)
    samples = await sampler.sample()
    (pod,) = samples.pods
    (measured,) = pod.containers
    assert abs(measured.usage.window_cpu_ns / 1e9 - truth) < truth / 10
    assert HELD < measured.usage.memory_bytes < 2 * HELD
    assert samples.node.window_cpu_ns / 1e9 > truth * 0.9, "the node uses what its containers use, and more"
    assert [message.samples for message in sent][-1] == samples


async def test_the_pages_tell_a_containers_cpu_memory_network_files_and_volumes(bench):
    container = await bench.run(
        "sh",
        "-c",
        "dd if=/dev/zero of=/file bs=1M count=8 2>/dev/null; ping -c 3 -i 0.2 127.0.0.1 >/dev/null; "
        "nc -l -p 7000 & echo written; sleep 100",
        resources=Resources(memory_limit=64 << 20),
    )
    await bench.printed(container, "written")
    scratch = bench.directory / "pods" / container.key.pod_uid / "volumes" / "scratch"
    (scratch / "below").mkdir(parents=True)
    (scratch / "below" / "file").write_bytes(b"x" * (3 << 20))
    wait_until(lambda: Host().open_files(container_path(bench.cgroup, container.key.pod_uid, container.id))[1])
    reader = reader_of(bench)
    readings = await reader.read()
    assert await reader.read() is readings, "requests that come together share a round"
    found = {
        sample.name: sample.value
        for family in text_string_to_metric_families(cadvisor.render(readings, {}))
        for sample in family.samples
        if sample.labels.get("container") == "main"
    }
    assert found["container_fs_usage_bytes"] >= 8 << 20
    assert found["container_spec_memory_limit_bytes"] == 64 << 20
    assert found["container_cpu_usage_seconds_total"] > 0
    assert found["container_threads"] >= found["container_processes"] >= 2
    assert found["container_file_descriptors"] > found["container_sockets"] >= 1
    assert f'pod="{container.key.pod}"' in resource.render(readings)
    (pod,) = readings.pods
    (volume,) = pod.volumes
    assert (volume.name, volume.taken.inodes_used) == ("scratch", 3)
    assert 3 << 20 <= volume.taken.used < 4 << 20
    assert pod.interfaces == [], "a namespace of its own, where only the loopback is, which is not reported"


async def test_a_container_that_ended_is_no_longer_reported(bench):
    container = await bench.ended("true")
    sampler = Sampler(bench.runtime, Host(), bench.cgroup, SystemClock(), lambda _: True)
    assert list((await sampler.sample()).pods) == []
    reader = reader_of(bench)
    assert list((await reader.read()).pods) == []
    assert container.exit is not None
