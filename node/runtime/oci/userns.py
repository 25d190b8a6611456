"""User namespaces of pods (hostUsers: false): root in the pod is a user without any rights, and without files, on the host.

Each pod has 65,536 users of its own, from a range that systemd's list of users leaves unused (https://systemd.io/UIDS-GIDS).
What they stand for on the host is kept beside the pod's namespaces.

A user namespace cannot be made by a thread of a process with several. So a process of its own (`unshare`, of util-linux)
makes it, and with it the other namespaces of the pod, which then belong to it; it ends as soon as they are mounted. Files
keep their owners: they are shown to the pod by mounts that translate them (`node.host.mounts.mount_idmapped`).
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from node.host.mounts import MS_BIND, mount, mount_idmapped, unmount
from node.runtime.containerd import types_pb2
from node.runtime.interface import Mount, Sandbox

FIRST_ID = 0x70000000
IDS = 65536  # of one pod
PODS = 4096
FLAGS = {"user": "--user", "net": "--net", "ipc": "--ipc", "uts": "--uts"}


def free_host_id(taken: Collection[int]) -> int:
    """The first user of a pod's own.

    Raises:
        OSError: all are taken.
    """
    for slot in range(PODS):
        if (first := FIRST_ID + slot * IDS) not in taken:
            return first
    raise OSError(f"no free user ID range: a node can run at most {PODS} pods with hostUsers: false")


def create(home: Path, kinds: Iterable[str], host_id: int) -> None:
    """Make namespaces that belong to a new user namespace, and mount them at `home`/KIND. Raises OSError."""
    flags = [FLAGS[kind] for kind in kinds]
    command = ["unshare", *flags, "sh", "-c", "echo made; read -r _"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        if process.stdout.readline() != b"made\n":
            raise OSError(
                process.stderr.read().decode("utf-8", "replace").strip() or "unshare failed to create the namespaces"
            )
        own = Path(f"/proc/{process.pid}")
        for name in ("uid_map", "gid_map"):
            (own / name).write_text(f"0 {host_id} {IDS}")
        for kind in kinds:
            (home / kind).touch()
            mount(str(own / "ns" / kind), home / kind, flags=MS_BIND)
        process.stdin.write(b"\n")


class IdMappedMounts:
    """Mounts below `directory` that show a container its files with their owners as its user namespace knows them.

    They are only there to be mounted from, once: the container's own mounts go on without them.
    """

    def __init__(self, directory: Path, sandbox: Sandbox) -> None:
        self._directory = directory
        self._sandbox = sandbox
        self._planned: dict[Path, str] = {}

    def _place(self, source: str) -> str:
        place = self._directory / str(len(self._planned))
        self._planned[place] = source
        return str(place)

    def plan(self, mounts: Iterable[Mount]) -> tuple[Mount, ...]:
        """The container's mounts, from where they will lie. Raises OSError."""
        return tuple(replace(mount, source=self._place(mount.source), flags=_flags(mount.source)) for mount in mounts)

    def mount(self, layers: Iterable[types_pb2.Mount]) -> list[types_pb2.Mount]:
        """Make what was planned, and the same of a root file system's layers; the top one becomes the pod's. Raises OSError."""
        found = []
        for layer in layers:
            source, options = self._place(layer.source) if layer.type == "bind" else layer.source, []
            for option in layer.options:
                name, _, value = option.partition("=")
                if name == "lowerdir":
                    option = "lowerdir=" + ":".join(self._place(path) for path in value.split(":"))
                elif name == "upperdir":
                    os.chown(value, self._sandbox.host_id, self._sandbox.host_id)
                options.append(option)
            found.append(types_pb2.Mount(type=layer.type, source=source, target=layer.target, options=options))
        self._directory.mkdir()
        for place, source in self._planned.items():
            place.mkdir() if Path(source).is_dir() else place.touch()
            mount_idmapped(source, place, self._sandbox.userns)
        return found

    def unmount(self) -> None:
        """Remove the mounts, and nothing that they show."""
        remove_mounts(self._directory)


def _flags(source: str) -> tuple[str, ...]:
    """The mount flags of a file's file system: a remount from within a user namespace must not leave them out."""
    place = Path(source)
    while not place.exists():  # a volume of the image, which is still to be made
        place = place.parent
    held = os.statvfs(place).f_flag
    known = {"nosuid": os.ST_NOSUID, "nodev": os.ST_NODEV, "noexec": os.ST_NOEXEC}
    return tuple(name for name, flag in known.items() if held & flag)


def remove_mounts(directory: Path) -> None:
    """Remove a directory of mounts. What is still mounted stays, and is never deleted through its mount."""
    with suppress(FileNotFoundError):
        for place in directory.iterdir():
            with suppress(OSError):
                unmount(place)
                place.rmdir() if place.is_dir() else place.unlink()
        with suppress(OSError):
            directory.rmdir()
