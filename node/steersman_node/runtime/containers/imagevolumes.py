"""Mounts images read-only on the host, for pods' volumes of type `image`.

Each volume has a snapshot that is never written to. It keeps containerd from deleting the layers while they are in use,
even if the tag moves to another image. A marker file records each snapshot before it is created.
"""

from __future__ import annotations

import asyncio
import hashlib
import shutil
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from steersman_node.host.isolation import in_thread
from steersman_node.host.mounts import MS_BIND, MS_NODEV, MS_NOSUID, MS_RDONLY, MS_REMOUNT, mount, unmount
from steersman_node.runtime.client import CALL_S, Containerd, explained
from steersman_node.runtime.containerd import snapshots_pb2, types_pb2
from steersman_node.runtime.containers import removal
from steersman_node.runtime.containers.rootfs import mount_lower
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, Image, RuntimeFailure

GC_ROOT = "containerd.io/gc.root"
FLAGS = MS_RDONLY | MS_NOSUID | MS_NODEV


class ImageVolumes:
    """The image volumes of a node's pods; `home` has a directory for each pod."""

    def __init__(self, client: Containerd, home: Path) -> None:
        self._client = client
        self._home = home
        self._lock = asyncio.Lock()  # two containers of a pod may mount the same volume concurrently

    async def show(self, pod_uid: str, image: Image, place: Path) -> None:
        """Mount an image's files at a directory, unless it is already a mount point. Raises RuntimeFailure."""
        async with self._lock:
            if await in_thread(place.is_mount):
                return
            with explained(CREATE_CONTAINER_ERROR, f"ImageVolumeMountFailed: {image.name}"):
                key = f"volume-{hashlib.sha256(str(place).encode()).hexdigest()[:40]}"
                marker = self._home / pod_uid / key
                await in_thread(partial(marker.parent.mkdir, parents=True, exist_ok=True))
                await in_thread(marker.touch)
                await removal.remove_snapshot(self._client, key)  # left by an interrupted attempt
                request = snapshots_pb2.PrepareSnapshotRequest(
                    snapshotter=self._client.snapshotter, key=key, parent=image.chain_id, labels={GC_ROOT: "true"}
                )
                response = await self._client.snapshots.Prepare(request, metadata=self._client.metadata, timeout=CALL_S)
            try:
                await in_thread(lambda: _mount(list(response.mounts), place))
            except OSError as error:
                raise RuntimeFailure(
                    CREATE_CONTAINER_ERROR, f"ImageVolumeMountFailed: {image.name}: {error}"
                ) from error

    async def forget(self, pod_uid: str) -> None:
        """Release the layers of a pod's volumes to containerd. Raises AioRpcError."""
        home = self._home / pod_uid
        if not await in_thread(home.is_dir):
            return
        for marker in await in_thread(lambda: list(home.iterdir())):
            await removal.remove_snapshot(self._client, marker.name)
        await in_thread(partial(shutil.rmtree, home, ignore_errors=True))


def _mount(layers: Sequence[types_pb2.Mount], place: Path) -> None:
    try:
        for layer in layers:
            mount_lower(layer, str(place))
        mount("none", place, flags=MS_REMOUNT | MS_BIND | FLAGS)
    except OSError:
        with suppress(OSError):
            unmount(place)
        raise
