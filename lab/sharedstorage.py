"""Storage that all nodes share: a host with GlusterFS, mounted by every node, and the StorageClass `shared`.

A lab's kernel has no client for NFS, which clusters of machines use for this; GlusterFS brings its own.
"""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path
from typing import Final

from lab import hosts
from lab.gluster import VOLUME
from lab.topology import Host, LabError, Topology
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_common.localvolumes import SHARED_PATH, shared_class

BRICK: Final = "/var/lib/steersman/shared"  # on the host that has the disk
POLL_S: Final = 0.1


async def ready(topology: Topology, client: AsyncClient) -> None:
    """Create the volume that nodes share unless it exists, and wait until all have it. Raises LabError."""
    assert topology.storage is not None
    await _volume(topology, topology.storage)
    while not all(_is_mounted(topology, host) for host in topology.workers):
        await asyncio.sleep(POLL_S)
    try:
        await client.create(shared_class())
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise


async def _volume(topology: Topology, host: Host) -> None:
    while _gluster(topology, host, "volume", "list").returncode != 0:
        await asyncio.sleep(POLL_S)
    for words in (("create", VOLUME, f"{host.address}:{BRICK}", "force"), ("start", VOLUME)):
        done = _gluster(topology, host, "volume", *words)
        if done.returncode and "already" not in done.stderr + done.stdout:  # a resumed lab has it
            raise LabError(f"cannot create the shared volume: {(done.stderr or done.stdout).strip()}")


def _gluster(topology: Topology, host: Host, *words: str) -> subprocess.CompletedProcess[str]:
    command = hosts.enter_argv(topology, host, ["gluster", "--mode=script", *words])
    return subprocess.run(command, capture_output=True, text=True, check=False)


def _is_mounted(topology: Topology, host: Host) -> bool:
    first = hosts.first_process(topology, host)
    return bool(first) and f" {SHARED_PATH} " in Path(f"/proc/{first}/mountinfo").read_text()
