import signal
import subprocess

import pytest

from steersman_node.runtime.interface import Resources
from steersman_node.runtime.oci import cgroups


@pytest.fixture
def v2(tmp_path):
    (tmp_path / "cgroup.controllers").write_text("cpu memory")
    pod = tmp_path / "parent" / "poduid" / "c1"
    pod.mkdir(parents=True)
    (pod / "cpu.stat").write_text("usage_usec 1500000\nuser_usec 1\n")
    (pod / "memory.current").write_text("5000\n")
    (pod / "memory.stat").write_text("anon 100\ninactive_file 2000\n")
    (pod / "memory.events").write_text("oom 1\noom_kill 2\n")
    return cgroups.Cgroups(tmp_path)


@pytest.fixture
def v1(tmp_path):
    for controller in ("cpuacct", "memory", "pids"):
        (tmp_path / controller / "parent" / "poduid" / "c1").mkdir(parents=True)
    (tmp_path / "cpu").symlink_to("cpuacct")
    (tmp_path / "cpuacct/parent/poduid/c1/cpuacct.usage").write_text("1500000000\n")
    memory = tmp_path / "memory/parent/poduid/c1"
    (memory / "memory.usage_in_bytes").write_text("5000\n")
    (memory / "memory.stat").write_text("inactive_file 1\ntotal_inactive_file 2000\n")
    (memory / "memory.oom_control").write_text("oom_kill_disable 0\nunder_oom 0\noom_kill 2\n")
    return cgroups.Cgroups(tmp_path)


@pytest.mark.parametrize("version", ["v1", "v2"])
def test_both_versions_report_the_same(version, request):
    trees = request.getfixturevalue(version)
    path = cgroups.container_path("/parent/", "uid", "c1")
    assert path == "/parent/poduid/c1"
    assert trees.working_set(path) == 3000
    assert trees.oom_kills(path) == 2
    assert trees.working_set("/parent/poduid/gone") is None
    assert trees.oom_kills("/parent/poduid/gone") == 0


def test_removal_takes_every_tree_and_is_idempotent(tmp_path):
    for controller in ("memory", "pids"):
        (tmp_path / controller / "parent" / "poduid" / "c1").mkdir(parents=True)
    trees = cgroups.Cgroups(tmp_path)
    for _ in range(2):
        trees.remove(cgroups.pod_path("parent", "uid"))
        assert not list(tmp_path.glob("*/parent/*"))
    assert (tmp_path / "memory" / "parent").exists()


def test_what_runs_below_a_pods_cgroup_can_be_ended(v2, tmp_path):
    with subprocess.Popen(["sleep", "1000"]) as process:
        (tmp_path / "parent" / "poduid" / "c1" / "cgroup.procs").write_text(f"{process.pid}\n")
        assert v2.pods("parent") == ["uid"]
        v2.kill(cgroups.pod_path("parent", "uid"))
        assert process.wait() == -signal.SIGKILL
    v2.kill(cgroups.pod_path("parent", "uid"))
    v2.kill(cgroups.pod_path("parent", "gone"))


def test_a_pods_cgroup_has_its_weight_and_limits_in_both_versions(tmp_path):
    whole = Resources(cpu_request=1000, cpu_limit=1500, memory_limit=1 << 20)
    old, new = tmp_path / "v1", tmp_path / "v2"
    for directory, names in (
        (old / "cpu/p/podu", ("cpu.shares", "cpu.cfs_quota_us")),
        (old / "memory/p/podu", ("memory.limit_in_bytes",)),
        (new / "p/podu", ("cpu.weight", "cpu.max", "memory.max")),
    ):
        directory.mkdir(parents=True)
        for name in names:
            (directory / name).touch()
    (new / "cgroup.controllers").write_text("cpu memory pids\n")
    for root in (old, new):
        cgroups.Cgroups(root).create("/p/podu", whole)
    assert (old / "cpu/p/podu/cpu.shares").read_text() == "1024"
    assert (old / "cpu/p/podu/cpu.cfs_quota_us").read_text() == "150000"
    assert (old / "memory/p/podu/memory.limit_in_bytes").read_text() == str(1 << 20)
    assert [(new / "p/podu" / name).read_text() for name in ("cpu.weight", "cpu.max", "memory.max")] == [
        "39",
        "150000 100000",
        str(1 << 20),
    ]


def test_containers_do_not_swap_and_end_whole_where_the_kernel_can_do_that():
    limited = Resources(memory_limit=1 << 20)
    assert cgroups.oci_resources(limited)["memory"] == {"limit": 1 << 20}
    assert cgroups.oci_resources(limited, swap=True)["memory"] == {"limit": 1 << 20, "swap": 1 << 20}
    assert cgroups.oci_resources(limited, 2, swap=True)["unified"] == {"memory.oom.group": "1", "memory.swap.max": "0"}
    assert cgroups.oci_resources(Resources(), 2)["unified"] == {"memory.oom.group": "1"}


def test_without_the_memory_controller_only_memory_limits_fail(tmp_path):
    (tmp_path / "cgroup.controllers").write_text("cpu pids\n")
    trees = cgroups.Cgroups(tmp_path)
    trees.create("/p/podu", Resources(cpu_limit=500))
    (tmp_path / "p/podu/cpu.stat").write_text("usage_usec 1500000\n")
    trees.change("/p/podu", Resources(cpu_limit=900))
    assert trees.working_set("/p/podu") == 0
    assert trees.working_set("/p/gone") is None
    assert cgroups.oci_resources(Resources(), 2, memory=trees.memory).keys() == {"cpu"}
    for attempt in (trees.create, trees.change):
        with pytest.raises(OSError, match="cgroup_enable=memory"):
            attempt("/p/podu", Resources(memory_limit=1 << 20))


@pytest.mark.parametrize(
    ("events", "expected"), [("oom 0\noom_kill 1\n", True), ("oom 1\noom_kill 1\n", False), ("", False)]
)
def test_v2_tells_a_kill_below_the_limits(v2, tmp_path, events, expected):
    (tmp_path / "parent/poduid/memory.events").write_text(events)
    assert v2.stayed_below_limits("/parent/poduid/c1") is expected


@pytest.mark.parametrize(("container", "pod", "expected"), [(500, 500, True), (1000, 500, False), (500, 1000, False)])
def test_v1_tells_a_kill_below_the_limits(v1, tmp_path, container, pod, expected):
    for path, peak in (("poduid/c1", container), ("poduid", pod)):
        (tmp_path / "memory/parent" / path / "memory.max_usage_in_bytes").write_text(f"{peak}\n")
        (tmp_path / "memory/parent" / path / "memory.limit_in_bytes").write_text("1000\n")
    assert v1.stayed_below_limits("/parent/poduid/c1") is expected


@pytest.mark.xfail(strict=True, reason="cgroup v1 does not count a limit's OOMs, so a peak near the limit is blamed")
def test_v1_tells_a_kill_by_the_node_after_a_peak_near_the_limit(v1, tmp_path):
    """The failure counters are no safe substitute: page cache raises them, and some kernels leave memsw's at 0."""
    limit = 1 << 30
    for path in ("poduid/c1", "poduid"):
        directory = tmp_path / "memory/parent" / path
        for counter in ("memory", "memory.memsw"):
            (directory / f"{counter}.max_usage_in_bytes").write_text(f"{limit - (50 << 20)}\n")
            (directory / f"{counter}.limit_in_bytes").write_text(f"{limit}\n")
            (directory / f"{counter}.failcnt").write_text("0\n")
    assert v1.stayed_below_limits("/parent/poduid/c1")
