"""Image garbage collection: removes unused images when the disk fills up.

An image is in use while a container on this node was created from it or an assigned pod names it. The least recently
used image is removed first. Recently pulled images are spared, because their pod may not be known yet. Images share
layers, so the disk is measured again after each removal. Usage times are kept only in memory: after a restart, all
images count as just used.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress

from steersman.clock import Clock
from steersman_common.kubelet.events import EventRecorder
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.images import reference
from steersman_node.runtime.interface import Image, Runtime, RuntimeFailure
from steersman_node.state.assignments import Assignments

log = logging.getLogger(__name__)

# The kubelet's defaults, as fractions of the disk. Images are removed well before disk pressure evicts pods.
HIGH_THRESHOLD, LOW_THRESHOLD = 0.85, 0.80
MIN_AGE_S = 120.0


class ImageUse:
    """When each image was last in use, in seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._last: dict[str, float] = {}

    def observe(self, present: Iterable[str], in_use: Collection[str], now: float) -> None:
        """Update the last-use times of the present images. A new image counts as just used."""
        self._last = {name: now if name in in_use else self._last.get(name, now) for name in present}

    def removable(self, now: float) -> list[str]:
        """Return the images that may be removed, least recently used first."""
        old = [(last, name) for name, last in self._last.items() if now - last >= MIN_AGE_S]
        return [name for _, name in sorted(old)]


class ImageCollector:
    """Removes a node's unused images while its disk is too full.

    Args:
        free: returns the free disk space in bytes.
        disk: the size of the disk in bytes.
        erase_logs: erases the kept logs of deleted pods on that disk, which go before any image.

    Attributes:
        images: the images found by the last check.
    """

    def __init__(
        self,
        runtime: Runtime,
        assignments: Assignments,
        free: Callable[[], int],
        disk: int,
        events: EventRecorder,
        clock: Clock,
        erase_logs: Callable[[], Awaitable[object]],
    ) -> None:
        self._erase_logs = erase_logs
        self.images: Sequence[Image] = ()
        self._runtime = runtime
        self._assignments = assignments
        self._free = free
        self._disk = disk
        self._events = events
        self._clock = clock
        self._use = ImageUse()

    async def collect(self) -> None:
        """Refresh `images`. Above the high threshold, remove unused images down to the low one. Raises RuntimeFailure."""
        self.images = await self._runtime.images()
        self._use.observe([image.name for image in self.images], await self._in_use(), self._clock.monotonic())
        if not self._assignments.synced or not await self._fuller_than(HIGH_THRESHOLD):
            return
        await self._runtime.discard_unfinished_pulls(await self._in_use())
        removable = self._use.removable(self._clock.monotonic())
        if removable:
            await self._erase_logs()
        for name in removable:
            if not await self._fuller_than(LOW_THRESHOLD):
                return
            if name not in await self._in_use():
                log.info("removing unused image %s: disk usage is above the garbage collection threshold", name)
                await self._runtime.remove_image(name)
        if await self._fuller_than(HIGH_THRESHOLD):
            self._events.node(
                "FreeDiskSpaceFailed",
                f"Disk usage is above {HIGH_THRESHOLD:.0%}, and there are no unused images left to remove",
                warning=True,
            )

    async def remove_unused(self) -> bool:
        """Remove all unused images, to avoid an eviction. Returns whether there were any. Raises RuntimeFailure."""
        removed = False
        if self._assignments.synced:
            for name in self._use.removable(self._clock.monotonic()):
                present = {image.name for image in await self._runtime.images()}
                if name in present and name not in await self._in_use():
                    log.info("removing unused image %s: the node has disk pressure", name)
                    await self._runtime.remove_image(name)
                    removed = True
        return removed or await self._runtime.discard_unfinished_pulls()  # needed ones too, rather than a pod

    async def _fuller_than(self, share: float) -> bool:
        return self._disk - await in_thread(self._free) > share * self._disk

    async def _in_use(self) -> set[str]:
        """Return the images of this node's containers and assigned pods."""
        used = {container.image for container in await self._runtime.containers()}
        for pod in self._assignments.pods.values():
            image_names = [container.image for container in (*pod.spec.init_containers, *pod.spec.containers)]
            for name in (
                *image_names,
                *(volume.image.reference for volume in pod.spec.volumes if volume.image is not None),
            ):
                with suppress(RuntimeFailure):  # an invalid name
                    parsed = reference.parse(name)
                    used |= {str(parsed), str(reference.in_namespace(parsed, pod.namespace) or parsed)}
        return used
