"""Applies `labdisk` to pods' hostPaths and hand-made volumes. On an installed host, nothing here changes a path."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from steersman.types.core import Pod, Volume
from steersman_common.kubelet.payload import group_of
from steersman_common.kubelet.volumemounts import ResolvedMount
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.failover import is_writable
from steersman_common.volumes.local import is_local
from steersman_node.runtime.interface import Mount
from steersman_node.volumes.labpaths.labdisk import LabDisk
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.records import pathusers


class Source(NamedTuple):
    """What a container mounts. `nested` has the sources of further mounts, by their paths inside it."""

    top: Path
    sub_path: str
    nested: dict[Path, Path]


class LabMounts:
    """The host paths that users choose. `disk` is None outside a lab. Methods raise ConfigError and OSError."""

    def __init__(self, disk: LabDisk | None) -> None:
        self._disk = disk

    def find(self, path: Path) -> Path:
        """Return where a path's files are, and change nothing."""
        return path if self._disk is None else self._disk.find(path)

    def prepare_host_path(self, pod: Pod, volume: Volume) -> Path:
        """Return the path that serves a pod's hostPath."""
        assert volume.host_path is not None
        path = _named_path(pod, volume, None)
        if self._disk is None or path is None:
            return Path(volume.host_path.path)
        return self._disk.prepare(path, writable=is_writable(pod, volume.name))

    def prepare_use(self, use: VolumeUse) -> VolumeUse:
        """Return a pod's use of a volume, with the path that serves it if the volume is hand-made."""
        path = _hand_made_path(use)
        if self._disk is None or path is None:
            return use
        assert use.volume is not None
        changes_owners = "local" in use.volume.spec and group_of(use.pod) is not None
        writable = not use.read_only and (changes_owners or is_writable(use.pod, use.name))
        return replace(use, served_path=self._disk.prepare(path, writable=writable))

    def prepare_mount(self, pod: Pod, mount: ResolvedMount, use: VolumeUse | None, *, writable: bool) -> Source | None:
        """Return what a container mounts, or None if that is the volume's usual path.

        This is decided again for each container: a subPath can have variables, and another pod may have written since.
        """
        path = _named_path(pod, mount.volume, use)
        if self._disk is None or path is None:
            return None
        if mount.sub_path:
            top, sub_path = self._disk.prepare_sub_path(path, mount.sub_path, writable=writable)
        else:
            top, sub_path = self._disk.prepare(path, writable=writable), ""
        return Source(top, sub_path, self._disk.nested(path / mount.sub_path, top / sub_path))


def nested_mounts(outer: Mount, sources: dict[Path, Path], others: Iterable[ResolvedMount]) -> list[Mount]:
    """Return the mounts for `sources` inside `outer`, except where the container mounts a volume of its own."""
    if not sources:
        return []
    inside = [Path(other.destination) for other in others if Path(outer.destination) in Path(other.destination).parents]
    mounts = []
    for relative, source in sources.items():
        destination = outer.destination / relative
        if not any(destination.is_relative_to(covered) for covered in inside):
            mounts.append(replace(outer, source=str(source), destination=str(destination), relabel=False))
    return mounts


def _named_path(pod: Pod, volume: Volume, use: VolumeUse | None) -> Path | None:
    if volume.host_path is not None:
        # Sharing the user's files is the purpose of a bind mount.
        return None if COMPOSE_PROJECT in pod.metadata.labels else Path(volume.host_path.path)
    return None if use is None else _hand_made_path(use)


def _hand_made_path(use: VolumeUse) -> Path | None:
    if use.volume is None or is_local(use.volume) or not pathusers.path_in(use.volume):
        return None
    return Path(use.source["path"])
