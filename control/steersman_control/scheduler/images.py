"""The images that nodes report in their status, by name."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
import numpy.typing as npt

from steersman.types.core import ContainerImage

Sizes = npt.NDArray[np.float64]


class NodeImages:
    """The size of each image on each row of the node table. An image's column is built on first use."""

    def __init__(self) -> None:
        self._by_row: dict[int, dict[str, int]] = {}
        self._by_name: dict[str, dict[int, int]] = {}
        self._columns: dict[str, Sizes] = {}

    def replace(self, row: int, images: Iterable[ContainerImage]) -> None:
        """Set the images of a node."""
        before = self._by_row.pop(row, {})
        after = {name: image.size_bytes for image in images for name in image.names}
        if after:
            self._by_row[row] = after
        for name, _ in before.items() - after.items():
            self._columns.pop(name, None)
            del self._by_name[name][row]
            if not self._by_name[name]:
                del self._by_name[name]
        for name, size in after.items() - before.items():
            self._columns.pop(name, None)
            self._by_name.setdefault(name, {})[row] = size

    def sizes(self, name: str, rows: int) -> Sizes | None:
        """Return an image's size in each of `rows` rows, which is 0 where it is missing. None if no node has it."""
        by_row = self._by_name.get(name)
        if by_row is None:
            return None
        column = self._columns.get(name)
        if column is None or len(column) != rows:
            column = self._columns[name] = np.zeros(rows, np.float64)
            column[list(by_row)] = list(by_row.values())
        return column
