"""User namespaces for pods (hostUsers: false): root in the pod is an unprivileged user on the host.

Each pod gets 65,536 ids from a range that systemd leaves unused (https://systemd.io/UIDS-GIDS). The range's start is
stored beside the pod's namespaces.

A multi-threaded process cannot create a user namespace. So util-linux's `unshare` creates it, together with the pod's
other namespaces, and exits once they are bind-mounted. Files keep their owners: the pod sees them through ID-mapped
mounts (`steersman_node.host.mounts.mount_idmapped`).
"""

from __future__ import annotations

import os
import subprocess
import zlib
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from steersman_node.host.mounts import MS_BIND, mount, mount_idmapped, unmount
from steersman_node.runtime.containerd import types_pb2
from steersman_node.runtime.interface import Mount, Sandbox

FIRST_ID = 0x70000000
IDS = 65536  # user and group IDs per pod
PODS = 4094  # the next range is reserved for the files of container images
FLAGS = {"user": "--user", "net": "--net", "ipc": "--ipc", "uts": "--uts"}


def free_host_id(pod_uid: str, taken: Collection[int]) -> int:
    """Return the first host id of an unused range.

    The search starts at a range that depends on the pod. So a pod rarely gets the IDs of an earlier one, or of one on
    another node, whose files it could then own.

    Raises:
        OSError: all are taken.
    """
    start = zlib.crc32(pod_uid.encode())
    for slot in range(start, start + PODS):
        if (first := FIRST_ID + slot % PODS * IDS) not in taken:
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
        proc = Path(f"/proc/{process.pid}")
        for name in ("uid_map", "gid_map"):
            (proc / name).write_text(f"0 {host_id} {IDS}")
        for kind in kinds:
            (home / kind).touch()
            mount(str(proc / "ns" / kind), home / kind, flags=MS_BIND)
        process.stdin.write(b"\n")


class IdMappedMounts:
    """Temporary ID-mapped mounts below `directory`.

    They are only the sources for the container's own mounts, which keep working after these are removed.
    """

    def __init__(self, directory: Path, sandbox: Sandbox) -> None:
        self._directory = directory
        self._sandbox = sandbox
        self._planned: dict[Path, str] = {}

    def _plan_mount(self, source: str) -> str:
        location = self._directory / str(len(self._planned))
        self._planned[location] = source
        return str(location)

    def plan(self, mounts: Iterable[Mount]) -> tuple[Mount, ...]:
        """Return the container's mounts with their future ID-mapped sources. Raises OSError."""
        return tuple(
            replace(mount, source=self._plan_mount(mount.source), flags=_flags(mount.source)) for mount in mounts
        )

    def mount(self, layers: Iterable[types_pb2.Mount]) -> list[types_pb2.Mount]:
        """Create the planned mounts and map the rootfs layers. The pod gets to own the writable layer. Raises OSError."""
        mapped = []
        for layer in layers:
            source, options = self._plan_mount(layer.source) if layer.type == "bind" else layer.source, []
            for option in layer.options:
                name, _, value = option.partition("=")
                if name == "lowerdir":
                    option = "lowerdir=" + ":".join(self._plan_mount(path) for path in value.split(":"))
                elif name == "upperdir":
                    os.chown(value, self._sandbox.host_id, self._sandbox.host_id)
                options.append(option)
            mapped.append(types_pb2.Mount(type=layer.type, source=source, target=layer.target, options=options))
        self._directory.mkdir()
        for location, source in self._planned.items():
            location.mkdir() if Path(source).is_dir() else location.touch()
            mount_idmapped(source, location, self._sandbox.userns)
        return mapped

    def unmount(self) -> None:
        """Remove the mounts without deleting their contents."""
        remove_mounts(self._directory)


def _flags(source: str) -> tuple[str, ...]:
    """Return the mount flags of a file's file system: a remount from within a user namespace must not leave them out."""
    location = Path(source)
    while not location.exists():  # a volume of the image, which is still to be made
        location = location.parent
    mount_flags = os.statvfs(location).f_flag
    flags = {"nosuid": os.ST_NOSUID, "nodev": os.ST_NODEV, "noexec": os.ST_NOEXEC}
    return tuple(name for name, flag in flags.items() if mount_flags & flag)


def remove_mounts(directory: Path) -> None:
    """Unmount and remove a directory's mount points. Files are never deleted through a mount that remains."""
    with suppress(FileNotFoundError):
        for location in directory.iterdir():
            with suppress(OSError):
                unmount(location)
                location.rmdir() if location.is_dir() else location.unlink()
        with suppress(OSError):
            directory.rmdir()
