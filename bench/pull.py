"""Times the agent's pull of the large image of `bench/run peers`, on loopback and over a slow link.

    python -m bench.pull [--image-mb 1000] [--megabits 200] [--rounds 1]

The baseline unpacks the layers in order, as containerd's own client does. Each pull has a new containerd.
"""

from __future__ import annotations

import argparse
import asyncio
import gzip
import json
import os
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import zstandard

from bench.peers.images import large_image
from bench.runtime import running_containerd, running_registry
from bench.slowlink import slow_link
from steersman.clock import SystemClock, SystemEntropy
from steersman_lab import images
from steersman_node.runtime.client import Containerd
from steersman_node.runtime.images import unpack
from steersman_node.runtime.images.pull import Images
from steersman_node.runtime.images.sources import PullSettings


def with_zstd(image: images.BuiltImage) -> images.BuiltImage:
    media_type = images.LAYER_TYPE.replace("gzip", "zstd")
    layers = [images.Blob(media_type, zstandard.compress(gzip.decompress(layer.data))) for layer in image.layers]
    manifest = json.loads(image.manifest.data) | {"layers": [layer.descriptor for layer in layers]}
    return replace(image, layers=tuple(layers), manifest=replace(image.manifest, data=json.dumps(manifest).encode()))


async def pull_s(directory: Path, port: int, tag: str, megabits: float) -> float:
    async with AsyncExitStack() as stack:
        if megabits:
            port = await stack.enter_async_context(slow_link(port, megabits))
        client = Containerd(str(directory / "containerd.sock"))
        stack.push_async_callback(client.close)
        began = time.monotonic()
        await Images(client, PullSettings(), SystemClock(), SystemEntropy()).pull(f"127.0.0.1:{port}/large:{tag}", ())
        return time.monotonic() - began


def measure(port: int, tag: str, megabits: float, ahead_bytes: int) -> str:
    os.sync()
    before = os.times()
    with (
        tempfile.TemporaryDirectory() as directory,
        running_containerd(Path(directory)),
        patch.object(unpack, "AHEAD_BYTES", ahead_bytes),
    ):
        seconds = asyncio.run(pull_s(Path(directory), port, tag, megabits))
        own_s = sum(os.times()[:2]) - sum(before[:2])
    return (
        f"{seconds:5.1f} s; CPU time: containerd {sum(os.times()[2:4]) - sum(before[2:4]):.1f} s, agent {own_s:.1f} s"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image-mb", type=int, default=1000)
    parser.add_argument("--megabits", type=float, default=0, help="bandwidth of a link with a round trip of 50 ms")
    parser.add_argument("--rounds", type=int, default=1)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, running_registry(Path(directory)) as registry:
        image = large_image(arguments.image_mb * 10**6)
        images.push(image, registry, "large", "gzip")
        images.push(with_zstd(image), registry, "large", "zstd")
        del image
        port = int(registry.rpartition(":")[2])
        for _ in range(arguments.rounds):
            print("gzip, in order", measure(port, "gzip", arguments.megabits, sys.maxsize), flush=True)
            for tag in ("gzip", "zstd"):
                print(f"{tag:14}", measure(port, tag, arguments.megabits, unpack.AHEAD_BYTES), flush=True)


if __name__ == "__main__":
    main()
