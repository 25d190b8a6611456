"""Gives a container's own copies of files their mode and owner, once its user is known."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath

from steersman_common.kubelet.volumemounts import ResolvedMount
from steersman_common.pods.containeroptions import FileAccess
from steersman_node.runtime.interface import Mount, ProcessUser, absolute


def on_node(
    files: Mapping[str, FileAccess], resolved: Iterable[ResolvedMount], mounts: Iterable[Mount]
) -> Iterator[tuple[str, FileAccess]]:
    """Translate the container option `files` to paths of the node.

    Only the subPath of a ConfigMap or a Secret is a copy. Any other file belongs to the node or to a volume.
    """
    sources = {mount.destination: mount.source for mount in mounts}
    is_copy = {
        mount.destination: bool(mount.sub_path) and bool(mount.volume.config_map or mount.volume.secret)
        for mount in resolved
    }
    for name, access in files.items():
        path = PurePosixPath(absolute(name))
        top = next((str(top) for top in (path, *path.parents) if str(top) in sources), None)
        if top is not None and is_copy.get(top):
            yield str(sources[top] / path.relative_to(top)), access


def apply(files: Iterable[tuple[str, FileAccess]], user: ProcessUser) -> None:
    """Change the files at some paths of the node. No container can write to their directories. Raises OSError."""
    for path, access in files:
        if not os.path.lexists(path):
            continue
        owner = user.uid if access.user is None else access.user
        default_group = user.gid if access.user is None else 0
        os.chown(path, owner, default_group if access.group is None else access.group)
        Path(path).chmod(access.mode)
