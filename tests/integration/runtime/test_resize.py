"""A real container is bound to other amounts while it runs, as the kernel tells it."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_node.runtime.interface import RESIZE_ERROR, Resources, RuntimeFailure
from steersman_node.runtime.oci.cgroups import ROOT, Cgroups, container_path

MIB = 1 << 20
HOLD = f"X=$(head -c {24 * MIB} /dev/zero | tr '\\0' x); echo held; while :; do sleep 1; done"


def memory_limit(path: str) -> int:
    """From the cgroup's own file."""
    file = f"{path.lstrip('/')}/memory.max" if Cgroups().version == 2 else f"memory{path}/memory.limit_in_bytes"
    return int(Path(ROOT / file).read_text())


async def test_memory_is_changed_without_a_restart_and_never_below_what_is_held(bench):
    sandbox = await bench.sandbox(resources=Resources(cpu_limit=500, memory_limit=64 * MIB))
    container = await bench.run(
        "sh", "-c", HOLD, sandbox=sandbox, resources=Resources(cpu_limit=500, memory_limit=64 * MIB)
    )
    await bench.printed(container, "held")
    path = container_path(bench.cgroup, sandbox.pod_uid, container.id)
    more = Resources(cpu_limit=1000, memory_limit=128 * MIB)
    await bench.runtime.update_sandbox(sandbox.pod_uid, more)
    await bench.runtime.update_container(container.id, more)
    assert memory_limit(path) == 128 * MIB
    with pytest.raises(RuntimeFailure, match=r'container "main": memory limit \(8388608\) below current') as refused:
        await bench.runtime.update_container(container.id, Resources(cpu_limit=1000, memory_limit=8 * MIB))
    assert refused.value.reason == RESIZE_ERROR
    assert memory_limit(path) == 128 * MIB
    await bench.runtime.update_container(container.id, Resources(cpu_limit=500, memory_limit=96 * MIB))
    assert memory_limit(path) == 96 * MIB
    assert [one.id for one in await bench.runtime.containers() if one.running] == [container.id]
