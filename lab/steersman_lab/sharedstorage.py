"""Storage that all nodes share: a host with GlusterFS, mounted by every node, and the StorageClass `shared`.

Installed clusters use NFS for this. A lab cannot rely on the kernel's NFS client, and GlusterFS has its own client.
"""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path
from typing import Final

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_common.volumes.local import SHARED_PATH, shared_class
from steersman_lab import hosts
from steersman_lab.gluster import VOLUME
from steersman_lab.topology import Host, LabError, Topology

BRICK: Final = "/var/lib/steersman/shared"  # the directory that the storage host exports
POLL_S: Final = 0.1


async def ready(topology: Topology, client: AsyncClient) -> None:
    """Create the shared volume if it is missing, and wait until all nodes have mounted it. Raises LabError."""
    assert topology.storage is not None
    await _ensure_volume(topology, topology.storage)
    while not all(_is_mounted(topology, host) for host in topology.workers):
        await asyncio.sleep(POLL_S)
    try:
        await client.create(shared_class())
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise


async def _ensure_volume(topology: Topology, host: Host) -> None:
    while _gluster(topology, host, "volume", "list").returncode != 0:
        await asyncio.sleep(POLL_S)
    for arguments in (("create", VOLUME, f"{host.address}:{BRICK}", "force"), ("start", VOLUME)):
        result = _gluster(topology, host, "volume", *arguments)
        if result.returncode and "already" not in result.stderr + result.stdout:  # a resumed lab has it
            raise LabError(f"cannot create the shared volume: {(result.stderr or result.stdout).strip()}")


def _gluster(topology: Topology, host: Host, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = hosts.enter_argv(topology, host, ["gluster", "--mode=script", *arguments])
    return subprocess.run(command, capture_output=True, text=True, check=False)


def _is_mounted(topology: Topology, host: Host) -> bool:
    init_pid = hosts.first_process(topology, host)
    return bool(init_pid) and f" {SHARED_PATH} " in Path(f"/proc/{init_pid}/mountinfo").read_text()
