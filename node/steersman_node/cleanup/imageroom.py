"""Stops an image pull before it fills the disk (`volumes.space.room`), and first frees kept logs and unused images.

As under the kubelet, a pull may pass the eviction threshold, and evictions do not wait for it.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

from steersman_node.host.isolation import InThread
from steersman_node.pressure.signals import device_of
from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.volumes.space.room import ExhaustedError, Room

log = logging.getLogger(__name__)

T = TypeVar("T")


class ImageRoom:
    """The disk of containerd's directory.

    `erase_logs` erases the kept logs on a device, and `remove_unused` removes unused images. Both return whether there
    were any.
    """

    def __init__(
        self,
        room: Room,
        directory: Path,
        remove_unused: Callable[[], Awaitable[bool]],
        in_thread: InThread,
        erase_logs: Callable[[int | None], Awaitable[bool]],
    ) -> None:
        self._erase_logs = erase_logs
        self._room = room
        self._directory = directory
        self._remove_unused = remove_unused
        self._in_thread = in_thread

    async def remove_unused(self, device: int | None) -> bool:
        """Remove the kept logs and the unused images that are on this device. Returns whether there were any."""
        had_logs = await self._erase_logs(device)
        had_images = device == await self._in_thread(device_of, self._directory) and await self._try_removal()
        return had_logs or had_images

    async def within_free_space(self, store: Callable[[Callable[[int], None]], Awaitable[T]], namespace: str) -> T:
        """Store an image. If it does not fit, remove the unused images and try again. Raises NoRoomError, OSError.

        `store` gets `Allowance.check`, and deletes what it has written if that fails.
        """
        has_retried = False
        while True:
            try:
                allowance = await self._in_thread(self._room.pull_allowance, self._directory)
                with self._room.holding(allowance):
                    return await store(allowance.check)
            except ExhaustedError as error:
                if has_retried or not await self.remove_unused(await self._in_thread(device_of, self._directory)):
                    raise await self._in_thread(self._room.explain, error, namespace) from None
                has_retried = True

    async def _try_removal(self) -> bool:
        try:
            return await self._remove_unused()
        except RuntimeFailure as error:  # on a full disk, containerd may be unable to delete anything
            log.warning("unused images cannot be removed: %s", error)
            return False
