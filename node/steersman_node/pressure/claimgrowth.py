"""Counts the files of claims on a nearly full disk, each claim in a thread of its own. `holds` decides when."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping

from steersman.clock import Clock
from steersman_node.host.isolation import InThread
from steersman_node.pressure import holds
from steersman_node.pressure.holds import Count, Growth
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.files.usage import tree_size
from steersman_node.volumes.records import provisioned

log = logging.getLogger(__name__)


class ClaimGrowth:
    """The counts of the watched claims, by the volume's name and by whether they are of inodes."""

    def __init__(self, clock: Clock, in_thread: InThread, on_count: Callable[[], None]) -> None:
        self._clock = clock
        self._in_thread = in_thread
        self._on_count = on_count
        self._watched: dict[tuple[str, bool], Growth | None] = {}
        self._counting: dict[str, asyncio.Task[None]] = {}

    def follow(
        self, volume: PersistentVolume, size: int, consumed: Mapping[bool, int], asked_at: float, *, inodes: bool
    ) -> Growth | None:
        """Return what is known of a claim. Start a count if one is due, or if the last began before `asked_at`."""
        growth = self._watched.setdefault((volume.name, inodes), None)
        allowed = holds.allowed_by(size)[inodes]
        now = self._clock.monotonic()
        is_due = holds.is_count_due(growth, allowed, holds.MIN_GROWTH[inodes], consumed[inodes], now)
        is_asked = growth is not None and growth.last.began < asked_at
        if (is_due or is_asked) and volume.name not in self._counting:
            self._counting[volume.name] = asyncio.create_task(self._count(volume, size, consumed))
        return growth

    def has_verdicts(self, names: Collection[str], since: float) -> bool:
        """Whether counts from after a time show for each of these claims if it runs away."""
        for (name, _), growth in self._watched.items():
            if name in names and (growth is None or growth.last.began < since or growth.rate is None):
                return False
        return True

    def forget(self, name: str, *, inodes: bool) -> None:
        """Drop a claim's counts, which would be stale by the time that its disk is nearly full again."""
        self._watched.pop((name, inodes), None)

    def keep_only(self, names: Collection[str]) -> None:
        self._watched = {key: growth for key, growth in self._watched.items() if key[0] in names}

    def close(self) -> None:
        for task in self._counting.values():
            task.cancel()
        self._counting.clear()

    async def _count(self, volume: PersistentVolume, size: int, consumed: Mapping[bool, int]) -> None:
        began = self._clock.monotonic()
        try:
            usage = await self._in_thread(tree_size, provisioned.path_of(volume))
        except OSError as error:
            log.warning("cannot count the files of volume %s, will retry: %s", volume.name, error)
            await asyncio.sleep(holds.IDLE_RECOUNT_S)
            return
        finally:
            self._counting.pop(volume.name, None)
        allowed = holds.allowed_by(size)
        for inodes in (False, True):
            key = volume.name, inodes
            if key in self._watched:
                count = Count(usage[inodes], began, self._clock.monotonic(), consumed[inodes])
                before = self._watched[key]
                self._watched[key] = holds.growth_after(before, count, allowed[inodes], holds.MIN_GROWTH[inodes])
        self._on_count()
