"""A lab is deleted whatever holds up its processes."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from steersman_lab import cgroups, cluster, hosts
from steersman_node.volumes import layouts
from tests.support.patience import wait_until

# hosts outlive who started them: nobody holds on to their process objects
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")

MOUNT_AND_FREEZE = "cd /var/lib/steersman && mkdir volume && mount -o loop volume.img volume && fsfreeze -f volume"


def wait_for_boot(parts: Any) -> None:
    wait_until(lambda: "registry" in hosts.services(parts.topology, parts.registry), "the host has booted")


def test_down_deletes_a_lab_with_a_paused_host(parts: Any) -> None:
    wait_for_boot(parts)
    hosts.pause(parts.topology, parts.registry, paused=True)

    assert cluster.down(parts.topology.name, lambda _: None)

    assert not cgroups.processes(parts.topology.cgroup)


@pytest.mark.release
@pytest.mark.parametrize("paused", [False, True])
def test_down_deletes_a_lab_whose_process_writes_to_a_frozen_volume(parts: Any, paused: bool) -> None:
    topology, host = parts.topology, parts.registry
    wait_for_boot(parts)
    directory = topology.host_directory(host)
    layouts.Ext4Image((directory / "state" / "volume.img").with_suffix("")).create(16 << 20)
    subprocess.run(hosts.enter_argv(topology, host, ["sh", "-c", MOUNT_AND_FREEZE]), check=True)
    group = f"{topology.cgroup}/{host.name}/writer"
    hosts.start(hosts.enter_argv(topology, host, ["mkdir", "/var/lib/steersman/volume/new"]), group, directory / "out")
    wait_until(lambda: any(map(is_blocked_writer, cgroups.processes(group))), "the write is blocked")
    hosts.pause(topology, host, paused=paused)

    assert cluster.down(topology.name, lambda _: None)

    assert not cgroups.processes(topology.cgroup)


def is_blocked_writer(pid: int) -> bool:
    return "(mkdir) D " in Path(f"/proc/{pid}/stat").read_text()
