"""Starts one new image on five nodes, with and without sharing images between the nodes.

The nodes reach the registry through one link with limited bandwidth and a round trip of 50 ms.
"""

from __future__ import annotations

import asyncio
import socket
import tempfile
from pathlib import Path

from bench.harness import CLOCK, Figure, at_most, on_host, running_lab
from bench.peers.images import large_image
from bench.runtime import running_registry
from bench.slowlink import slow_link
from steersman.client import AsyncClient
from steersman.types import DaemonSet
from steersman_lab import images
from steersman_lab.topology import Topology
from steersman_net.kernel.netns import NamespaceThread

NODES = 5
IMAGE_MB = 200
MEGABITS = 100
LINK_PORT = 5001
TIMEOUT_S = 300


async def _start_everywhere(topology: Topology, registry_port: int) -> float:
    """Seconds from creating a DaemonSet until all its pods are Ready."""
    control, labels = topology.controls[0], {"app": "large"}
    inside = NamespaceThread("link", f"/run/netns/{topology.namespace(control)}")
    listener = await inside.run(socket.create_server, (control.address, LINK_PORT))
    inside.close()
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "slow.test/large:1"}]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    async with (
        slow_link(registry_port, MEGABITS, listener=listener),
        AsyncClient.connect(topology.name) as client,
        asyncio.timeout(TIMEOUT_S),
    ):
        began = CLOCK.monotonic()
        await client.create({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "large"}, "spec": spec})
        async for event in client.watch(DaemonSet, "default"):
            if event.object.status.number_ready == NODES:
                break
        return CLOCK.monotonic() - began


def _measure(registry_port: int, flag: str) -> tuple[float, float]:
    """Return the seconds until the image runs on all nodes, and the bytes that came from the registry."""
    mirror = f"--registry-mirror=slow.test=http://{Topology('bench').controls[0].at(LINK_PORT)}"
    with running_lab(1, NODES, images=False, node_flags=(mirror, flag)) as topology:
        seconds = asyncio.run(_start_everywhere(topology, registry_port))
        script = "curl -sf --noproxy '*' 127.0.0.1:10248/metrics | grep ^steersman_image_pull_bytes_total"
        return seconds, sum(float(on_host(topology, node.name, script).split()[1]) for node in topology.workers)


def run() -> list[Figure]:
    image = large_image(IMAGE_MB * 10**6)
    size = sum(len(blob.data) for blob in (image.config, *image.layers))
    with tempfile.TemporaryDirectory() as directory, running_registry(Path(directory)) as registry:
        images.push(image, registry, "large", "1")
        port = int(registry.rpartition(":")[2])
        (alone_s, alone), (shared_s, shared) = (_measure(port, f) for f in ("--no-share-images", "--share-images"))
    beside = "without sharing"
    return [
        at_most(
            f"downloads of one image for {NODES} nodes",
            shared / size,
            "",
            0.21,
            beside=beside,
            beside_value=alone / size,
        ),
        Figure(f"start {IMAGE_MB} MB on {NODES} nodes, at {MEGABITS} Mbit/s", shared_s, "s", beside, alone_s),
    ]
