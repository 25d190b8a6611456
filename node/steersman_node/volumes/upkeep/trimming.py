"""Returns the unused space of replicated orphans to the disk, because every failover leaves one, which may be reserved.

An orphan is never erased. One that is not replicated is left alone, because its file system may need a repair before it
is mounted.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.volumes import layouts
from steersman_node.volumes.margins import unused
from steersman_node.volumes.records import inventory, provisioned

log = logging.getLogger(__name__)

SCAN_S: Final = 60.0  # an orphan must be found twice, because a volume that moves has no PersistentVolume for a moment


class OrphanTrimmer:
    """Trims this node's replicated orphans. `is_orphan` says whether nothing is known to use a path."""

    def __init__(self, notes: Path, is_orphan: Callable[[Path], bool], sleep: Sleep) -> None:
        self._notes = notes
        self._is_orphan = is_orphan
        self._sleep = sleep
        self._found: set[Path] = set()  # by the last scan
        self._failed: set[Path] = set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._sleep(SCAN_S)
            await in_thread(self.scan)

    def scan(self) -> None:
        """Trim the orphans that the last scan has found too. Blocks."""
        found: set[Path] = set()
        for parent in inventory.directories(self._notes, ()):
            with suppress(OSError):  # the listing of volumes reports that
                found.update(filter(self._is_due, (image.with_suffix("") for image in parent.glob("pvc-*.img"))))
        for path in sorted((found & self._found) - self._failed):
            self._trim(path)
        self._found = found

    def _is_due(self, path: Path) -> bool:
        if not self._is_orphan(path):
            return False
        description = provisioned.read_description(path)
        is_awaited = description.get("uid") == ""  # a move or a restore has not switched its claim yet
        return bool(description.get("replicated")) and unused.TRIMMED not in description and not is_awaited

    def _trim(self, path: Path) -> None:
        try:
            with provisioned.lock_at(path):
                if self._is_due(path) and isinstance(layouts.at(path), layouts.BtrfsImage):
                    unused.trim(path)
                    log.info("returned the unused space of the orphan %s to its disk", path.name)
        except OSError as error:
            log.warning("the orphan %s is not trimmed: %s", path.name, error)
            if error.errno != errno.ENOSPC:
                self._failed.add(path)
