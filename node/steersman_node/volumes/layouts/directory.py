"""A volume that is a directory of the host's own file system."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_common.volumes.local import DIRECTORY
from steersman_node.host import mounts
from steersman_node.volumes.files import quota
from steersman_node.volumes.files.extents import Extent
from steersman_node.volumes.files.usage import tree_size
from steersman_node.volumes.layouts.layout import Layout

NO_LIMIT_BYTES: Final = 1 << 50  # a quota of 0 would mark its project ID as free


class Directory(Layout):
    """Only a project quota limits a directory's size. `gets_quota` says whether `create` sets one."""

    kind = DIRECTORY

    def __init__(self, path: Path, *, gets_quota: bool = False) -> None:
        super().__init__(path)
        self._gets_quota = gets_quota

    @property
    def data(self) -> Path:
        return self.path

    def create(self, size: int) -> None:
        temporary = self.path.with_name(f".{self.path.name}")  # renamed into place once its mode and limit are set
        temporary.mkdir(exist_ok=True)
        _remove_inherited_acls(temporary)
        temporary.chmod(0o777)
        if self._gets_quota:
            quota.limit(temporary, size)
        temporary.rename(self.path)

    def create_for_data(self, size: int, *, discard: bool) -> None:  # noqa: ARG002
        """The data may have outgrown the volume's size, so the quota takes effect only with the next `grow`."""
        self.create(NO_LIMIT_BYTES)

    def mount(self, size: int = 0, *, discard: bool = True) -> Path:  # noqa: ARG002
        return self.path

    def release(self) -> None:
        """Nothing was mounted."""

    def grow(self, size: int) -> None:
        if strictpath.exists(self.path) and quota.is_limited(self.path):
            quota.limit(self.path, size)

    def rename(self, new_path: Path) -> None:
        mounts.unmount(self.path)  # an image that was deleted may still be mounted
        if strictpath.exists(self.path):
            self.path.rename(new_path)

    def disk_usage(self, shared: list[Extent] | None = None) -> tuple[int, int]:
        size, inodes = tree_size(self.path, shared)
        return size, inodes - 1

    def enforces_size(self) -> bool:
        return self.path.is_mount() or quota.is_limited(self.path)


def _remove_inherited_acls(directory: Path) -> None:
    """A default ACL of the parent would replace the umask of the pods, and name users of the host."""
    for name in ("system.posix_acl_default", "system.posix_acl_access"):
        with suppress(OSError):  # it has none, or its file system has no ACLs
            os.removexattr(directory, name)
