"""The images that all systems run, and the registry that they pull them from."""

from __future__ import annotations

import random
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bench.peers.host import Host, run
from steersman_lab import images
from steersman_lab.images import File

REGISTRY: Final = "127.0.0.1:5000"  # every system allows plain HTTP on loopback
SMALL: Final = f"{REGISTRY}/small:1"
LARGE: Final = f"{REGISTRY}/large:1"
PAUSE: Final = f"{REGISTRY}/pause:1"
LARGE_LAYERS: Final = 4
LARGE_FILE_BYTES: Final = 100_000
# The workload: it serves /tmp over HTTP, and exits at once when it is asked to.
WORKLOAD: Final = "/bin/workload"
WORKLOAD_SCRIPT: Final = b"#!/bin/sh\ntrap 'exit 0' TERM\nhttpd -f -p 80 -h /tmp &\nwait\n"


def _build(*layers: list[File], command: tuple[str, ...] = (WORKLOAD,)) -> images.BuiltImage:
    base = [*images.busybox_files(), File(WORKLOAD, WORKLOAD_SCRIPT, 0o755)]
    return images.build([base, *layers], command=command, env=("PATH=/bin",))


def _large_layer(number: int, size: int) -> list[File]:
    """Return files that compress to half their size, like typical programs."""
    generator = random.Random(number)
    return [
        File(f"/data/{number}/{index // 100}/{index}", generator.randbytes(LARGE_FILE_BYTES // 2).hex().encode())
        for index in range(size // LARGE_FILE_BYTES)
    ]


def large_image(size: int) -> images.BuiltImage:
    return _build(*(_large_layer(number, size // LARGE_LAYERS) for number in range(LARGE_LAYERS)))


def _push(image: images.BuiltImage, name: str) -> None:
    repository, tag = name.removeprefix(f"{REGISTRY}/").split(":")
    images.push(image, f"http://{REGISTRY}", repository, tag)


@contextmanager
def registry(host: Host, storage: Path, large_bytes: int) -> Iterator[None]:
    """Run a registry in the host's network, but not among its processes. The first use of `storage` fills it."""
    is_filled = storage.exists()
    config = host.write(
        "registry.yml",
        "version: 0.1\n"
        "log: {level: error, accesslog: {disabled: true}}\n"
        f"storage: {{filesystem: {{rootdirectory: {storage}}}}}\n"
        f"http: {{addr: '{REGISTRY}', secret: none}}\n",
    )
    command = ("env", "OTEL_TRACES_EXPORTER=none", "docker-registry", "serve", config)
    with (
        (host.directory / "registry.log").open("wb") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as server,
    ):
        try:
            host.wait_for(lambda: run("curl", "--silent", f"http://{REGISTRY}/v2/"), "the registry answers")
            if not is_filled:
                _push(_build(), SMALL)
                _push(_build(command=("sleep", "1000000")), PAUSE)
                _push(large_image(large_bytes), LARGE)
            yield
        finally:
            server.kill()
