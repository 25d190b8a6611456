"""Node-pressure eviction: thresholds, the order of pods, disks, admission and the reservation."""

import subprocess
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_node.metrics.host import Host
from steersman_node.pressure import ranking
from steersman_node.pressure.signals import Signals
from steersman_node.runtime.oci.cgroups import Cgroups
from steersman_node.settings import pressure as settings
from steersman_node.settings.pressure import PressureSettings, thresholds
from steersman_node.status.nodestatus import HostFacts, allocatable
from tests.unit.node.pressure.disks import MI, Disk, writer


def requesting(**requests):
    return [{"name": "main", "image": "busybox", "resources": {"requests": requests}}]


async def test_only_the_pod_that_fills_the_disk_is_evicted(node, pod):
    neighbour, hog = await writer(node, pod, "neighbour", 2 * MI), await writer(node, pod, "hog", 4 * MI)
    Disk(node, transition_s=60).taken = 86 * MI
    await node.time.advance(30)
    assert (hog.status()["phase"], hog.status()["reason"]) == ("Failed", "Evicted")
    assert hog.status()["message"].startswith(
        "The node was low on resource: ephemeral-storage. Threshold quantity: 10Mi, available: 8Mi. "
    )
    assert hog.status()["conditions"][-1]["reason"] == "TerminationByKubelet"
    assert neighbour.status()["phase"] == "Running"
    late = await node.start(pod("late"))
    assert late.status()["message"] == "Pod was rejected: The node had condition: [DiskPressure]. "
    assert "containerStatuses" not in late.status()
    await node.time.advance(32)
    assert not node.host.pressure


@pytest.mark.parametrize("cause", ["images", "another disk", "other files"])
async def test_no_pod_is_evicted_needlessly(node, pod, cause):
    worker, disk = await writer(node, pod, "web", 4096 if cause == "other files" else 2 * MI), Disk(node)
    disk.images, disk.taken = (95 * MI, 0) if cause == "images" else (0, 95 * MI)
    disk.device += cause == "another disk"
    await node.time.advance(15)
    assert worker.status()["phase"] == "Running"
    assert any(event["reason"] == "EvictionCannotReclaim" for event in node.events) == (cause != "images")


@pytest.mark.parametrize("is_freed", [False, True])
async def test_an_eviction_waits_until_the_claims_are_counted(node, pod, is_freed):
    worker, disk = await writer(node, pod, "web", 4 * MI), Disk(node)
    disk.taken, disk.counting_s = 88 * MI, 10
    await node.time.advance(9)
    assert not worker.stopping
    if is_freed:
        disk.taken = 0
    await node.time.advance(3)
    assert worker.stopping != is_freed


async def test_trash_counts_as_available_space(node, pod):
    worker, disk = await writer(node, pod, "web", 4 * MI), Disk(node)
    disk.taken, disk.trash = 88 * MI, 2 * MI
    await node.time.advance(15)
    assert not node.host.pressure
    assert not worker.stopping
    disk.trash -= 1
    await node.time.advance(2)
    assert worker.stopping


async def test_trash_that_a_new_agent_has_not_heard_of_costs_no_pod(node, pod):
    worker, disk = await writer(node, pod, "web", 4 * MI), Disk(node, transition_s=300)
    node.assignments.synced, disk.taken = False, 88 * MI
    await node.time.advance(5)
    node.assignments.synced, disk.trash = True, 2 * MI
    assert not (await node.start(pod("new"))).stopping
    await node.time.advance(2)
    assert not worker.stopping
    assert not node.host.pressure
    assert not node.host.suspected_pressure


@pytest.mark.parametrize("is_answered", [True, False])
async def test_a_new_agent_reports_a_low_disk_at_once_and_evicts_after_a_wait(node, pod, is_answered):
    worker, disk = await writer(node, pod, "web", 4 * MI), Disk(node)
    node.assignments.synced, disk.taken = False, 88 * MI
    await node.time.advance(5)
    assert node.host.suspected_pressure == {"DiskPressure"}
    assert not worker.stopping
    node.assignments.synced = is_answered
    await node.time.advance(2 if is_answered else 30)
    assert worker.stopping


async def test_a_soft_threshold_waits_for_its_grace_period_and_reclaims_the_minimum(node, pod):
    workers = [await writer(node, pod, name, 2 * MI) for name in "abc"]
    signal = "nodefs.available"
    soft, reclaim = thresholds(f"{signal}<10Mi"), thresholds(f"{signal}=2Mi", "=")
    Disk(node, hard={}, soft=soft, soft_grace_s={signal: 20}, minimum_reclaim=reclaim).taken = 85 * MI
    await node.time.advance(19)
    assert not any(worker.stopping for worker in workers)
    await node.time.advance(20)
    assert sum(worker.stopping for worker in workers) == 2


async def test_memory_pressure_rejects_best_effort_pods_only(node, pod):
    node.host.pressure = {"MemoryPressure"}
    assert (await node.start(pod("plain"))).stopping
    assert not (await node.start(pod("burstable", containers=requesting(memory="1Mi")))).stopping
    assert not (await node.start(pod("tolerant", tolerations=[{"operator": "Exists"}]))).stopping


def test_pods_are_evicted_in_the_kubelets_order(pod):
    documents = {
        "far-over": (pod("far-over"), 50),
        "just-over": (pod("just-over", containers=requesting(memory="90Mi")), 100),
        "important": (pod("important", priority=10), 500),
        "within": (pod("within", priority=-1, containers=requesting(memory="1Gi")), 900),
        "critical": (pod("critical", priority=2_000_000_000), 9000),
    }
    pods = [Pod.from_dict(document) for document, _ in reversed(documents.values())]
    usage = {f"uid-{name}": used * MI for name, (_, used) in documents.items()}
    order = []
    while victim := ranking.victim(pods, usage, "memory", MI):
        order.append(victim.name)
        pods.remove(victim)
    assert order == ["far-over", "just-over", "important", "within"]


@pytest.mark.parametrize("text", ["memory<1Gi", "memory.available>1Gi", "pid.available<-1", "pid.available<101%"])
def test_an_invalid_threshold_is_refused(text):
    with pytest.raises(ValueError, match="is n"):
        thresholds(text)


def test_allocatable_excludes_reservations_and_thresholds():
    facts = HostFacts(4, 1024 * MI, 100 << 30, "m", "s", "b", "6.1", "Debian", "amd64")
    hard = thresholds("memory.available<100Mi,nodefs.available<10%")
    amounts = allocatable(facts, PressureSettings(hard, reserved=settings.reservations("cpu=500m,memory=256Mi")))
    assert amounts == {"cpu": "3500m", "memory": f"{668 << 10}Ki", "ephemeral-storage": "90Gi", "pods": "110"}


def write(root: Path, files: dict[str, object]) -> None:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(str(content))


def test_a_new_reservation_takes_no_memory_from_running_pods(tmp_path):
    meminfo = "MemTotal: 1048576 kB\nMemAvailable: 1000000 kB\n"
    write(tmp_path, {"cgroup.controllers": "memory", "meminfo": meminfo, "pods/memory.max": "max"})
    options = PressureSettings(thresholds("memory.available<100Mi"), reserved={"memory": 256 * MI})
    signals = Signals(options, Host("/", tmp_path, tmp_path), "pods", tmp_path, tmp_path, tmp_path)
    for used, limit in ((800, 964), (300, 768), (700, 768)):
        write(tmp_path, {"pods/memory.current": used * MI})
        assert signals.read()[0].available == (limit - used) * MI
        assert int((tmp_path / "pods/memory.max").read_text()) == limit * MI


@pytest.mark.parametrize(("running", "limit"), [(0, "100"), (500, "max")])
def test_the_pid_limit_applies_to_new_pods_only(tmp_path, running, limit):
    write(tmp_path, {"cgroup.controllers": "pids", "pod/pids.max": "max", "pod/pids.current": running})
    Cgroups(tmp_path).limit_pids("/pod", 100)
    assert (tmp_path / "pod/pids.max").read_text() == limit


async def test_replacements_that_keep_being_rejected_wait_and_start_once_the_pressure_ends(node, pod):
    async def replica(number):
        owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "web", "controller": True}
        return await node.start(pod(f"web-{number}", metadata={"ownerReferences": [owner]}))

    node.host.pressure = {"DiskPressure"}
    assert [(await replica(number)).status()["phase"] for number in range(10)] == ["Failed"] * 10
    delayed = await replica(10)
    assert (delayed.status()["phase"], (await node.start(pod("other"))).status()["phase"]) == ("Pending", "Failed")
    await node.time.advance(10)
    assert delayed.status()["reason"] == "Evicted"
    lucky = await replica(11)
    await node.time.advance(15)
    node.host.pressure = set()
    await node.time.advance(2)
    assert lucky.status()["phase"] == "Running"


def test_files_that_are_deleted_but_open_count_as_disk_usage(tmp_path):
    container = tmp_path / "cgroup" / "pods" / "pod" / "container"
    container.mkdir(parents=True)
    (tmp_path / "cgroup" / "cgroup.controllers").write_text("memory pids")
    (tmp_path / "fill").write_bytes(b"x" * MI)
    with (
        (tmp_path / "fill").open() as file,
        subprocess.Popen(["sleep", "600"], stdin=file, stdout=file, stderr=file) as process,
    ):
        try:
            (container / "cgroup.procs").write_text(f"{process.pid}\n")
            host = Host(root=tmp_path / "cgroup")
            assert host.deleted_files("/pods/pod") == []
            (tmp_path / "fill").unlink()
            (deleted,) = host.deleted_files("/pods/pod")
            assert deleted.size_bytes >= MI
        finally:
            process.kill()


def test_no_memory_is_reserved_without_the_memory_controller(tmp_path):
    meminfo = "MemTotal: 1048576 kB\nMemAvailable: 1000000 kB\n"
    write(tmp_path, {"cgroup.controllers": "cpu", "meminfo": meminfo, "pods/cpu.stat": "usage_usec 1\n"})
    options = PressureSettings(thresholds("memory.available<100Mi"), reserved={"memory": 256 * MI})
    signals = Signals(options, Host("/", tmp_path, tmp_path), "pods", tmp_path, tmp_path, tmp_path)
    assert signals.read()[0].available == 1000000 << 10
    assert not (tmp_path / "pods/memory.max").exists()  # the kernel would answer "Permission denied"
