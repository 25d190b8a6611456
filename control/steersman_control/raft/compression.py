"""Compresses values that must stay in memory but are rarely read: applied log entries, and the store's history.

Values that are written at about the same time resemble each other, so they are compressed together in a block. A block is
freed with its last value. Blocks are never stored or sent. Any thread may read them.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate
from typing import Final

try:
    from zstandard import compress, decompress
except ModuleNotFoundError:  # the light installation saves its 23 MB. zlib is several times slower
    from zlib import compress, decompress  # type: ignore[assignment]

BLOCK_BYTES: Final = 128 * 1024  # larger blocks compress better, but reading one value decompresses its whole block
CACHED_BLOCKS: Final = 8  # most readers continue with a neighbouring value


class Block:
    """An immutable, compressed sequence of values."""

    __slots__ = ("_compressed", "_offsets")

    def __init__(self, values: Sequence[bytes]) -> None:
        # The result keeps the allocation of its worst case, so it is copied.
        self._compressed = bytes(memoryview(compress(b"".join(values), level=1)))
        self._offsets = array("I", accumulate(map(len, values), initial=0))

    @property
    def size(self) -> int:
        """The length of all values."""
        return self._offsets[-1]

    def value(self, position: int) -> bytes:
        """Return one of the values."""
        return _decompress(self._compressed)[self._offsets[position] : self._offsets[position + 1]]

    def length(self, position: int) -> int:
        """Return a value's length without decompressing it."""
        return self._offsets[position + 1] - self._offsets[position]


@lru_cache(CACHED_BLOCKS)
def _decompress(compressed: bytes) -> bytes:
    return decompress(compressed)
