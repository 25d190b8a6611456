"""Finds the containers of other programs that can write to a directory, now or after the next boot.

A database's lock file does not keep out a second server in another PID namespace. So the mounts of all processes are
compared with the directory, by device and by path within the file system, which finds the containers of any runtime.
These do not count:

- A process with the host's root directory. systemd gives many services a copy of the host's mounts.
- The pods of this cluster.
- A read-only mount, such as the `/` of cAdvisor or node-exporter. Older kernels leave the mounts below it writable, so
  for a container that Docker knows, only the mounts that it was given count.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from msgspec.structs import replace

from steersman_common.volumes.hostdata import Writer
from steersman_common.volumes.mountpoints import unescaped
from steersman_node.host import mounts
from steersman_node.volumes.docker import containers
from steersman_node.volumes.docker.containers import Container

EXITED: Final = (errno.ENOENT, errno.ESRCH, errno.EINVAL)  # the errors of a process that has just exited


class Place(NamedTuple):
    """A directory, whichever mount leads to it."""

    device: str
    path: PurePosixPath

    def contains(self, other: Place) -> bool:
        return self.device == other.device and other.path.is_relative_to(self.path)


class Sandbox(NamedTuple):
    """A running container, and the places that it mounts for writing."""

    process: str
    cgroups: str
    places: Sequence[Place]


class Writers:
    """The containers of this host at one moment. `table` has the host's own mounts."""

    def __init__(
        self, table: Sequence[Sequence[str]], sandboxes: Iterable[Sandbox], of_docker: Iterable[Container]
    ) -> None:
        self._table = table
        self._known: list[tuple[Writer, Sequence[Place]]] = []
        by_id = {container.id: container for container in of_docker}
        running = set()
        for sandbox in sandboxes:
            if ids := by_id.keys() & containers.RANDOM_ID.findall(sandbox.cgroups):
                running |= ids
            else:
                self._known.append((Writer(process=sandbox.process), sandbox.places))
        for container in by_id.values():
            if container.id in running or container.comes_back:
                places = [self._place_of(container.source_of(mount)) for mount in container.mounts if mount.is_writable]
                self._known.append((_writer(container, is_running=container.id in running), places))

    def of(self, directory: Path) -> tuple[Writer, ...]:
        """Return the containers that mount a directory, a part of it, or a directory above it."""
        own = self._place_of(directory)
        parts = [own, *self._mounted_below(directory)]
        writers = []
        for writer, places in self._known:
            if any(part.contains(place) for part in parts for place in places):
                writers.append(writer)
            elif any(place.contains(own) for place in places):
                writers.append(replace(writer, is_above=True))
        return tuple(dict.fromkeys(writers))

    def _place_of(self, path: Path) -> Place:
        path = Path(os.path.realpath(path))
        covering = [fields for fields in self._table if path.is_relative_to(unescaped(fields[4]))]
        fields = max(reversed(covering), key=lambda fields: len(fields[4]))  # if mounts are stacked, the last is on top
        return Place(fields[2], PurePosixPath(unescaped(fields[3]), path.relative_to(unescaped(fields[4]))))

    def _mounted_below(self, directory: Path) -> Iterator[Place]:
        prefix = f"{os.path.realpath(directory)}/"
        return (_root_of(fields) for fields in self._table if unescaped(fields[4]).startswith(prefix))


def _root_of(fields: Sequence[str]) -> Place:
    return Place(fields[2], PurePosixPath(unescaped(fields[3])))


def _writer(container: Container, *, is_running: bool) -> Writer:
    return Writer(
        name=container.name,
        is_running=is_running,
        restarts_after_stop=container.restart_policy in ("always", "on-failure"),
        image=container.image,
        project=container.labels.get(containers.PROJECT),
        project_directory=container.labels.get(containers.PROJECT_DIRECTORY),
    )


def sandboxes(pod_cgroups: str) -> list[Sandbox]:
    """Return the running containers, except those whose cgroup starts with `pod_cgroups`. Blocks, and raises OSError."""
    found: dict[Path, Sandbox | None] = {}  # by mount namespace
    for process in sorted(Path("/proc").glob("[0-9]*"), key=lambda path: int(path.name)):
        try:
            namespace = (process / "ns/mnt").readlink()
            if found.get(namespace) is None:
                found[namespace] = _sandbox_of(process, pod_cgroups)
        except OSError as error:
            if error.errno not in EXITED:
                raise
    return [sandbox for sandbox in found.values() if sandbox is not None]


def _sandbox_of(process: Path, pod_cgroups: str) -> Sandbox | None:
    if (process / "root").samefile("/") or (process / "ns/mnt").samefile("/proc/self/ns/mnt"):
        return None
    cgroups = os.fsdecode((process / "cgroup").read_bytes())
    if pod_cgroups in cgroups:
        return None
    places = [_root_of(fields) for fields in mounts.table(process.name) if "rw" in fields[5].split(",")]
    command = (process / "comm").read_text(errors="replace").strip()
    return Sandbox(f"{process.name} ({command})", cgroups, places)
