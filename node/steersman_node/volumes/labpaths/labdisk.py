"""Keeps what pods write to a host path on a lab node's own disk, as in kind.

A lab's nodes run on the file system of the user's machine. So the agent mounts `hostpaths/root/PATH` of its data directory
where a pod or a hand-made volume names PATH. The first row that applies decides:

    PATH                                                              a pod gets
    `/`, or in /dev, /proc, /sys or /lib/modules                      PATH
    in a mount that the node has made, such as /run                   PATH, which is the node's own already
    in a path that the lab's pods wrote under an earlier version      PATH
    in a provisioned volume                                           PATH
    a socket, a pipe or a device on the machine                       PATH
    mounted for writing, now or earlier                               the node's (`labcopy` has its first contents)
    on the machine                                                    PATH, to read
    any other                                                         the node's

Symbolic links are followed by the same rule, one name at a time, so that none leads a write back to the machine. This
prevents accidents, and is no security boundary: a pod can still mount `/`. All functions block.
"""

from __future__ import annotations

import errno
import json
import os
import stat
import threading
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import mounts as kernel
from steersman_node.volumes.labpaths import labcopy
from steersman_node.volumes.sources import handmade

ROOT: Final = Path("/")
KERNEL_PATHS: Final = (Path("/dev"), Path("/proc"), Path("/sys"), Path("/lib/modules"))
MACHINE_MOUNTS: Final = Path("/run/lab/machine-mounts")  # the IDs of the mounts that the node inherited at its boot
STATE: Final = "hostpaths"  # in the data directory. It has:
FILES: Final = "root"
WRITTEN: Final = "written.json"  # the paths that pods have mounted for writing
MAX_LINKS: Final = 40  # as in Linux


class LabDisk:
    """The host paths of a lab's node.

    `shared_paths` is the file in which the lab lists the paths that stay on the machine. While it is missing, any path
    may have an application's data, so all of them stay.
    """

    def __init__(self, data_dir: Path, shared_paths: Path, machine_mounts: Path = MACHINE_MOUNTS) -> None:
        self._state = data_dir.resolve() / STATE
        self._shared_paths = shared_paths
        self._machine_mounts = machine_mounts
        self._lock = threading.Lock()

    def find(self, path: Path) -> Path:
        """Return where a path's files are, and change nothing. Raises OSError."""
        view = self._view()
        return view.place(view.resolve(path))

    def prepare(self, path: Path, *, writable: bool) -> Path:
        """Return what a pod mounts for a path. If it exists nowhere, the caller may create it.

        Raises ConfigError, OSError.
        """
        with self._lock:
            view = self._view()
            resolved = view.resolve(path)
            if writable and resolved == ROOT and Path(os.path.normpath(path)) != ROOT:
                raise ConfigError(f"{path} leads to the / of the lab's machine: mount / itself, or use readOnly")
            if view.stays(resolved):
                return resolved
            own = view.on_node(resolved)
            if not writable and view.place(resolved) != own:
                return resolved
            self._state.mkdir(mode=0o700, exist_ok=True)  # a copy may be from a private directory
            labcopy.make_parents(resolved, view.directory)
            if writable:
                self._take(view, resolved)
            return own

    def _take(self, view: _View, path: Path) -> None:
        """Make a path the node's. It is recorded last, so that an interrupted copy is repeated."""
        is_written = _is_within(path, view.written)
        if os.path.lexists(path) and not (is_written and os.path.lexists(view.on_node(path))):
            left_out = {*view.mount_points, *view.staying, *view.written}
            labcopy.copy(path, view.on_node(path), left_out, self._state)
        if not is_written:
            paths = sorted(map(str, (*view.written, path)))
            write_atomically(self._state / WRITTEN, json.dumps(paths), durable=True)

    def prepare_sub_path(self, path: Path, sub_path: str, *, writable: bool) -> tuple[Path, str]:
        """Return the directory and the subPath that a container mounts. Raises ConfigError, OSError."""
        view = self._view()
        top, part = view.resolve(path), view.resolve(path / sub_path)
        if not part.is_relative_to(top):
            raise ConfigError(f"subPath {sub_path!r} resolves to a path outside {path}")
        is_on_node = self.prepare(path / sub_path, writable=writable) != part
        return view.on_node(top) if is_on_node else top, str(part.relative_to(top))

    def nested(self, path: Path, place: Path) -> dict[Path, Path]:
        """Return what is below `path`, but not below the `place` that is mounted for it, by relative path.

        The node's /var/log thus has /var/log/pods, and a directory of the machine shows the parts that the node has
        written, if the machine has a mount point for them. Raises OSError.
        """
        view = self._view()
        top = view.resolve(path)
        if view.stays(top):
            return {}
        is_on_node = place.is_relative_to(view.directory)
        sources = {}
        for inner in _outermost_below(top, view.staying if is_on_node else view.written):
            source = view.place(inner)
            if not strictpath.exists(source) or _is_within(inner, _kernel_paths()):
                continue
            if is_on_node and view.on_node(inner) not in view.mount_points:  # a Bidirectional mount leaves one there
                labcopy.make_mount_point(
                    view.on_node(top), inner.relative_to(top), is_directory=strictpath.is_dir(source)
                )
                sources[inner.relative_to(top)] = source
            elif (
                not is_on_node
                and source != inner
                and strictpath.exists(inner)
                and strictpath.is_dir(inner) == strictpath.is_dir(source)
            ):
                sources[inner.relative_to(top)] = source
        return sources

    def _view(self) -> _View:
        points = {fields[0]: Path(unescaped(fields[4])) for fields in kernel.table()}
        inherited = set(self._machine_mounts.read_text().split())
        own_mounts = {point for number, point in points.items() if number not in inherited}
        listed = _read_paths(self._shared_paths)
        shared = {ROOT} if listed is None else {Path(os.path.realpath(path)) for path in listed} - {ROOT}
        return _View(
            directory=self._state / FILES,
            staying=frozenset((*_kernel_paths(), *own_mounts, *shared)),
            written=frozenset(written_paths(self._state.parent)),
            mount_points=frozenset(points.values()),
        )


@dataclass(frozen=True, slots=True)
class _View:
    """The node's file system as pods see it. Only `resolve` takes a path with symbolic links."""

    directory: Path
    staying: frozenset[Path]
    written: frozenset[Path]
    mount_points: frozenset[Path]

    def stays(self, path: Path) -> bool:
        """Whether even a pod that writes gets the path itself."""
        return path == ROOT or _is_within(path, self.staying) or handmade.is_provisioned_data(path) or _is_special(path)

    def on_node(self, path: Path) -> Path:
        return self.directory / path.relative_to(ROOT)

    def place(self, path: Path) -> Path:
        """Return where a path's files are now."""
        if self.stays(path):
            return path
        is_written = _is_within(path, self.written) and os.path.lexists(self.on_node(path))
        return self.on_node(path) if is_written or not os.path.lexists(path) else path

    def resolve(self, path: Path) -> Path:
        """Follow a path's links and its "..". Raises OSError for a loop."""
        resolved = ROOT
        remaining = list(path.parts)
        links = 0
        while remaining:
            name = remaining.pop(0)
            if name == "..":
                resolved = resolved.parent
                continue
            place = self.place(resolved / name)
            # Only the kernel can follow links such as /proc/1/ns/net.
            if not place.is_symlink() or place.is_relative_to("/proc"):
                resolved = ROOT if name.startswith("/") else resolved / name  # a path may start with "//"
                continue
            links += 1
            if links > MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
            remaining[:0] = place.readlink().parts
        return resolved


def written_paths(data_dir: Path) -> list[Path]:
    """Return the paths that a node's pods have mounted for writing. Raises OSError."""
    return _read_paths(data_dir / STATE / WRITTEN) or []


def _kernel_paths() -> list[Path]:
    return [path.resolve() for path in KERNEL_PATHS]


def _is_within(path: Path, directories: Collection[Path]) -> bool:
    return any(place in directories for place in (path, *path.parents))


def _outermost_below(top: Path, paths: Iterable[Path]) -> list[Path]:
    below = {path for path in paths if top in path.parents}
    return sorted(path for path in below if below.isdisjoint(path.parents))


def _is_special(path: Path) -> bool:
    try:
        return stat.S_IFMT(path.lstat().st_mode) in (stat.S_IFSOCK, stat.S_IFIFO, stat.S_IFCHR, stat.S_IFBLK)
    except (FileNotFoundError, NotADirectoryError):
        return False


def _read_paths(file: Path) -> list[Path] | None:
    try:
        return [Path(path) for path in json.loads(file.read_bytes())]
    except FileNotFoundError:
        return None
    except ValueError as error:
        raise OSError(f"{file} on the node is not a JSON list of paths: correct it ({error})") from error
