"""A sorted set of keys: blocks of sorted lists.

A sorted list with `bisect.insort` moves half of itself at every insert; at 100,000 keys that is 400 KB. Cut into blocks
of a few hundred keys, an insert moves a few kilobytes, and finding the block is a bisection over each block's last key.
Keys are compared by code point, which is the order of their UTF-8 bytes, so every backend lists in the same order.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator

BLOCK = 512  # keys; a block is split at twice this. Larger blocks: slower inserts; smaller: more blocks to count over


class SortedKeys:
    """Keys in order, without duplicates."""

    __slots__ = ("_blocks", "_lasts", "_size")

    def __init__(self, keys: Iterable[str] = ()) -> None:
        ordered = sorted(set(keys))
        self._blocks = [ordered[i : i + BLOCK] for i in range(0, len(ordered), BLOCK)]
        self._lasts = [block[-1] for block in self._blocks]
        self._size = len(ordered)

    def __len__(self) -> int:
        return self._size

    def add(self, key: str) -> None:
        """Insert a key unless it is present."""
        blocks, lasts = self._blocks, self._lasts
        if not blocks:
            blocks.append([key])
            lasts.append(key)
            self._size = 1
            return
        block_index = bisect_left(lasts, key)
        if block_index == len(lasts):
            block_index -= 1
            block = blocks[block_index]
            block.append(key)
            lasts[block_index] = key
        else:
            block = blocks[block_index]
            position = bisect_left(block, key)
            if block[position] == key:
                return
            block.insert(position, key)
        self._size += 1
        if len(block) > 2 * BLOCK:
            blocks.insert(block_index + 1, block[BLOCK:])
            del block[BLOCK:]
            lasts.insert(block_index, block[-1])

    def discard(self, key: str) -> None:
        """Remove a key if it is present."""
        blocks, lasts = self._blocks, self._lasts
        block_index = bisect_left(lasts, key)
        if block_index == len(lasts):
            return
        block = blocks[block_index]
        position = bisect_left(block, key)
        if block[position] != key:
            return
        del block[position]
        self._size -= 1
        if block:
            lasts[block_index] = block[-1]
        else:
            del blocks[block_index], lasts[block_index]

    def under(self, prefix: str, after: str = "") -> Iterator[str]:
        """Iterate over the keys with `prefix` that sort after `after`. Do not modify the set meanwhile."""
        blocks = self._blocks
        exclusive = after >= prefix and after != ""
        start = after if exclusive else prefix
        search = bisect_right if exclusive else bisect_left
        for block_index in range(bisect_left(self._lasts, start), len(blocks)):
            block = blocks[block_index]
            first = search(block, start) if block[0] <= start else 0
            if block[-1].startswith(prefix):
                yield from block[first:] if first else block
                continue
            for position in range(first, len(block)):
                if not block[position].startswith(prefix):
                    return
                yield block[position]

    def count(self, prefix: str) -> int:
        """How many keys begin with `prefix`."""
        if not prefix:
            return self._size
        return self._rank(_end(prefix)) - self._rank(prefix)

    def _rank(self, key: str) -> int:
        """How many keys come before `key`."""
        block_index = bisect_left(self._lasts, key)
        if block_index == len(self._lasts):
            return self._size
        return sum(map(len, self._blocks[:block_index])) + bisect_left(self._blocks[block_index], key)


def _end(prefix: str) -> str:
    """A string that comes after every key with the prefix (keys do not hold the last code point)."""
    return prefix + chr(0x10FFFF)


__all__ = ["SortedKeys"]
