"""Control groups as two kernels write them: the same container, a quota of a fifth of a core and 64 MiB."""

from __future__ import annotations

import pytest

from steersman_node.metrics.cgroups import Cgroup, DiskIo, number, parse_1, parse_2

VERSION_1 = {
    "cpuacct.usage": "1619762852\n",
    "cpuacct.stat": "user 153\nsystem 8\n",
    "cpu.stat": "nr_periods 81\nnr_throttled 80\nthrottled_time 6402114523\n",
    "cpu.cfs_period_us": "100000\n",
    "cpu.cfs_quota_us": "20000\n",
    "cpu.shares": "102\n",
    "memory.usage_in_bytes": "9437184\n",
    "memory.max_usage_in_bytes": "10485760\n",
    "memory.limit_in_bytes": "67108864\n",
    "memory.soft_limit_in_bytes": "9223372036854771712\n",
    "memory.failcnt": "3\n",
    "memory.kmem.usage_in_bytes": "184320\n",
    "memory.oom_control": "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
    "memory.stat": (
        "cache 4096\nrss 8192\ninactive_file 4096\npgfault 11\n"
        "hierarchical_memory_limit 67108864\n"
        "total_cache 4194304\ntotal_rss 5242880\ntotal_mapped_file 1048576\ntotal_swap 0\n"
        "total_pgfault 867\ntotal_pgmajfault 4\ntotal_inactive_file 3145728\n"
    ),
    "pids.current": "7\n",
    "pids.max": "max\n",
    "cgroup.procs": "31\n32\n",
    "blkio.throttle.io_service_bytes": "8:0 Read 4096\n8:0 Write 8192\n8:0 Total 12288\n253:0 Read 4096\nTotal 16384\n",
    "blkio.throttle.io_serviced": "8:0 Read 1\n8:0 Write 2\nTotal 3\n",
}
VERSION_2 = {
    "cpu.stat": (
        "usage_usec 1619762\nuser_usec 1530000\nsystem_usec 80000\ncore_sched.force_idle_usec 0\n"
        "nr_periods 81\nnr_throttled 80\nthrottled_usec 6402114\nnr_bursts 0\n"
    ),
    "cpu.max": "20000 100000\n",
    "cpu.weight": "4\n",
    "memory.current": "9437184\n",
    "memory.peak": "10485760\n",
    "memory.max": "67108864\n",
    "memory.low": "0\n",
    "memory.swap.current": "0\n",
    "memory.events": "low 0\nhigh 0\nmax 3\noom 2\noom_kill 2\noom_group_kill 0\n",
    "memory.stat": (
        "anon 5242880\nfile 4194304\nkernel 184320\nkernel_stack 32768\nslab 65536\nfile_mapped 1048576\n"
        "inactive_file 3145728\npgfault 867\npgmajfault 4\n"
    ),
    "pids.current": "7\n",
    "pids.max": "max\n",
    "cgroup.procs": "31\n32\n",
    "io.stat": "8:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n253:0 rbytes=4096 wbytes=0 rios=0 wios=0\n",
}
EITHER = {
    "memory_usage": 9437184,
    "inactive_file": 3145728,
    "cpu_user_ns": 1_530_000_000,
    "cpu_system_ns": 80_000_000,
    "periods": 81,
    "throttled_periods": 80,
    "cpu_period_us": 100_000,
    "cpu_quota_us": 20_000,
    "cache": 4194304,
    "rss": 5242880,
    "mapped_file": 1048576,
    "swap": 0,
    "kernel": 184320,
    "memory_peak": 10485760,
    "memory_limit": 67108864,
    "memory_reservation": 0,
    "failures": 3,
    "page_faults": 867,
    "major_page_faults": 4,
    "oom_kills": 2,
    "processes": 2,
    "threads": 7,
    "threads_max": 0,
    "disks": {"8:0": DiskIo(4096, 8192, 1, 2), "253:0": DiskIo(4096, 0, 0, 0)},
}


@pytest.mark.parametrize("found", [parse_1(VERSION_1), parse_2(VERSION_2)], ids=["version 1", "version 2"])
def test_both_versions_describe_the_same_container(found: Cgroup | None) -> None:
    assert found is not None
    assert {name: getattr(found, name) for name in EITHER} == EITHER
    assert found.working_set == 9437184 - 3145728
    assert abs(found.cpu_ns - 1_619_762_852) < 1000, "version 2 counts microseconds"
    assert abs(found.throttled_ns - 6_402_114_523) < 1000
    assert abs(found.cpu_shares - 102) <= 26, "a weight of 4 stands for 26 shares in 1,024"


def test_a_group_that_is_gone_is_none_and_missing_files_are_nothing_used() -> None:
    assert parse_1({}) is None
    assert parse_2({}) is None
    assert parse_1({"memory.usage_in_bytes": "4096\n"}) == Cgroup(memory_usage=4096)
    assert parse_2({"memory.current": "4096\n"}) == Cgroup(memory_usage=4096)


def test_no_quota_is_none() -> None:
    one = parse_1({**VERSION_1, "cpu.cfs_quota_us": "-1\n"})
    two = parse_2({**VERSION_2, "cpu.max": "max 100000\n"})
    assert one is not None
    assert two is not None
    assert one.cpu_quota_us == two.cpu_quota_us == 0
    assert one.cpu_period_us == two.cpu_period_us == 100_000


@pytest.mark.parametrize(
    ("text", "value"), [("5\n", 5), ("max\n", 0), ("", 0), ("9223372036854771712\n", 0), ("garbage", 0)]
)
def test_numbers(text: str, value: int) -> None:
    assert number(text) == value
