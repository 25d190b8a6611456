"""Returns the space of deleted files to the disk, by moving the data of the last chunk into the free space below it.

The margin then follows the new last chunk. Moving costs as many writes as the chunk has data, so a volume keeps the
free space that it has just needed, such as a database's between two snapshots, and a little more.
"""

from __future__ import annotations

import shutil
from typing import Final

from steersman_node.volumes.diskimages.diskimage import MEBIBYTE
from steersman_node.volumes.margins.margin import Margin

KEPT_BYTES: Final = 64 * MEBIBYTE
KEPT_SHARE: Final = 1 / 16  # of the used space
# A chunk whose data does not fit into the others moves up, and then down into the gap that it has left.
FRUITLESS_MOVES: Final = 4


def is_worthwhile(top: int, used: int, chunk_size: int) -> bool:
    """Whether a file system would still have enough free space if its chunks ended one chunk earlier."""
    return top - chunk_size >= used + KEPT_BYTES + KEPT_SHARE * used


class Compaction:
    """One pass over a mounted volume, whose use has been at most `peak` lately."""

    def __init__(self, margin: Margin, peak: int) -> None:
        self._margin = margin
        self._peak = peak
        self._lowest_top: int | None = None
        self._fruitless_moves = 0

    def step(self, floor: int) -> bool:
        """Move one chunk, and return False if none had to move. The caller holds the volume's lock. Raises OSError."""
        margin, path = self._margin, self._margin.layout.path
        with margin.opened(path) as (file_system, _):
            last, used = file_system.last_chunk(), max(self._peak, file_system.used())
            if not is_worthwhile(last.stop, used, file_system.chunk_size()):
                return False
            if self._lowest_top is None or last.stop < self._lowest_top:
                self._lowest_top, self._fruitless_moves = last.stop, 0
            elif self._fruitless_moves >= FRUITLESS_MOVES:
                raise OSError("its free space is too fragmented")
            is_allocated = margin.plan is not None and margin.plan.allocated is not None
            if not is_allocated and shutil.disk_usage(path.parent).free - floor < min(used, len(last)):
                raise OSError("its disk has no room for the data that must move")
            self._fruitless_moves += 1
            file_system.relocate(last)
            return True
