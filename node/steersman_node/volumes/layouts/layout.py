"""What every layout can do."""

from __future__ import annotations

from abc import ABC, abstractmethod
from pathlib import Path
from typing import ClassVar

from steersman_common import strictpath
from steersman_node.volumes.files.extents import Extent


class InUseError(OSError):
    """A file system needs a check, and a container still has it mounted."""


class GrowthError(OSError):
    """An image could not be expanded. It can still be mounted at its present size."""


class Layout(ABC):
    """The data of the volume at `path`. It has no state besides its files, and callers hold the volume's lock."""

    kind: ClassVar[str]  # as the control plane records it

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    @abstractmethod
    def data(self) -> Path:
        """The directory or the file that holds the data."""

    @abstractmethod
    def create(self, size: int) -> None:
        """Atomically create an empty volume that holds `size` bytes."""

    def create_for_data(self, size: int, *, discard: bool) -> None:
        """Create and mount an empty volume that a restore or a clone then fills."""
        self.create(size)
        self.mount(discard=discard)

    @abstractmethod
    def mount(self, size: int = 0, *, discard: bool = True) -> Path:
        """Return the directory or the device for pods. This can be repeated. Raises GrowthError, InUseError.

        A file system is first repaired, and grown to hold `size` bytes, if necessary. With `discard`, it gives the
        space of deleted files back to the disk, unless its image is reserved already.
        """

    @abstractmethod
    def release(self) -> None:
        """Undo `mount`, as soon as no container uses the volume."""

    @abstractmethod
    def grow(self, size: int) -> None:
        """Expand a volume that may be in use to hold `size` bytes, now or at its next mount. Raises GrowthError."""

    @abstractmethod
    def rename(self, new_path: Path) -> None:
        """Release the volume, and give its data to another path in the same directory."""

    @abstractmethod
    def disk_usage(self, shared: list[Extent] | None = None) -> tuple[int, int]:
        """Return the bytes that the data takes on the host's disk, and its inodes there besides its own.

        With `shared`, the blocks that it shares with other files are added to that list instead.
        """

    def has_content(self) -> bool:
        """Whether anything has been stored in a mounted volume."""
        return strictpath.is_dir(self.path) and any(self.path.iterdir())

    def enforces_size(self) -> bool:
        """Whether the kernel limits a mounted volume to its size, and so also knows how much of it is used."""
        return False

    def has_failed(self) -> bool:
        """Whether an error has made the volume's own file system read-only."""
        return False

    def unwritten(self) -> int:
        """Return how many bytes are only in the cache, and not yet counted as used by the host's disk."""
        return 0
