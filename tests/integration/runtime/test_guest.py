"""Containers on a kernel that booted with cgroup_disable=memory, as Raspberry Pi OS does. `tests/vm` runs these."""

from __future__ import annotations

import pytest

from steersman_node.checks import cgroups, system
from steersman_node.metrics.host import Host
from steersman_node.runtime.interface import Resources, RuntimeFailure
from steersman_node.runtime.oci.cgroups import container_path

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]


def test_the_host_check_reports_the_missing_controller():
    machine = system.read()
    (finding,) = cgroups.judge(cgroups.read(machine), machine)
    assert finding.status == "warning"
    assert "cgroup_disable=memory" in finding.fix


async def test_a_container_without_a_memory_limit_runs_and_is_measured(bench):
    sandbox = await bench.sandbox(resources=Resources(cpu_limit=500))
    container = await bench.run("sh", "-c", "echo up; sleep 600", sandbox=sandbox, resources=Resources(cpu_limit=500))
    await bench.printed(container, "up")
    await bench.runtime.update_container(container.id, Resources(cpu_limit=900))
    measured = Host().cgroup(container_path(bench.cgroup, sandbox.pod_uid, container.id), full=True)
    assert measured.cpu_ns > 0
    assert measured.cpu_quota_us == 90_000


async def test_a_memory_limit_is_refused_with_the_kernel_argument_to_add(bench):
    limited = Resources(memory_limit=64 << 20)
    with pytest.raises(RuntimeFailure, match="cgroup_enable=memory"):
        await bench.run("true", resources=limited)
    with pytest.raises(RuntimeFailure, match="cgroup_enable=memory"):
        await bench.sandbox(resources=limited)
