"""Bugs to plant in the store: each shows that a check of the simulated world finds what it is for."""

from __future__ import annotations

from enum import Enum
from typing import Any

from steersman_control.raft.files import MemoryFile, MemoryFiles
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.watch import Watcher, WatchHub


class StoreBug(Enum):
    """A mistake to plant."""

    NONE = "none"
    ACK_BEFORE_FSYNC = "store:ack-before-fsync"
    STALE_READ = "store:stale-read"
    LOST_WATCH_EVENT = "store:lost-watch-event"
    SPLIT_REVISION = "store:split-revision"


class LazyFile(MemoryFile):
    """Says that it synced, and did not."""

    def sync(self) -> None:
        self._disk.before_sync()


class LazyFiles(MemoryFiles):
    """A disk that acknowledges what it does not have, of the log only."""

    def open(self, name: str, *, create: bool = True) -> MemoryFile:
        if name.startswith("wal-") and name not in self._files and create:
            self._files[name] = LazyFile(self)
        return super().open(name, create=create)


class HastyStore(EmbeddedStore):
    """Reads without asking the leader."""

    async def barrier(self) -> int:
        return self.revision


class DeafHub(WatchHub):
    """Forgets that watchers have not seen what a snapshot from the leader brought."""

    def reset(self) -> None:
        for watcher in self._live():
            watcher._position = self.state.revision
        self.published = self.state.revision


class CuttingWatcher(Watcher):
    """Hands out the events of one revision one by one."""

    def _take(self) -> Any:
        batch = super()._take()
        if batch is not None and len(batch.events) > 1:
            self._buffer = [*batch.events[1:], *self._buffer]
            revision = batch.events[0].revision
            return type(batch)(batch.events[:1], revision)
        return batch
