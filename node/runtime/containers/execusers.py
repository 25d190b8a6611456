"""Chooses the user of a command that does not run as its container's user, as `docker exec --user` does.

The name is looked up in the running container, because entrypoints often add a user or change its ID.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Sequence
from typing import Any

from node.host.isolation import in_thread
from node.host.mounts import CLONE_FS, unshare
from node.runtime.containers.rootfs import MAX_BYTES
from node.runtime.interface import RuntimeFailure, Security
from node.runtime.oci import users


async def switch(oci_spec: dict[str, Any], pid: int, security: Security) -> None:
    """Give the `process` of a running container's OCI spec the user of `security`. Raises RuntimeFailure."""
    try:
        passwd, group = await in_thread(_read_files, pid, ("/etc/passwd", "/etc/group"))
    except OSError as error:
        raise RuntimeFailure("ExecError", f"cannot read the container's users: {error}") from error
    become(oci_spec, security, passwd, group)


def become(oci_spec: dict[str, Any], security: Security, passwd: str, group: str) -> None:
    """Like `switch`, with the text of the container's files."""
    user = users.look_up(security, passwd, group)
    if security.run_as_non_root and user.uid == 0:
        raise RuntimeFailure("ExecError", f"user {security.user!r} is root, but the container has runAsNonRoot")
    process = oci_spec["process"]
    process["user"] = {"uid": user.uid, "gid": user.gid, "additionalGids": list(user.groups)}
    if users.OWN_HOME not in oci_spec.get("annotations", ()):
        process["env"] = [*(entry for entry in process["env"] if not entry.startswith("HOME=")), f"HOME={user.home}"]


def _read_files(pid: int, paths: Sequence[str]) -> list[str]:
    """Return the text of a process's files, or "" for each that is missing. This changes the thread's root."""
    descriptors = os.open("/proc/self/fd", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        unshare(CLONE_FS)
        os.chroot(f"/proc/{pid}/root")  # so that no link leads out of the container
        os.chdir("/")
        return [_read_regular_file(path, descriptors) for path in paths]
    finally:
        os.close(descriptors)


def _read_regular_file(path: str, descriptors: int) -> str:
    """The container may have put a FIFO or a device there, so the file is opened only when its type is known."""
    with contextlib.ExitStack() as cleanup:
        try:
            handle = os.open(path, os.O_PATH | os.O_CLOEXEC)
        except (FileNotFoundError, NotADirectoryError):
            return ""
        cleanup.callback(os.close, handle)
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            return ""
        with os.fdopen(os.open(str(handle), os.O_RDONLY | os.O_NONBLOCK, dir_fd=descriptors), "rb") as file:
            return (file.read(MAX_BYTES) or b"").decode("utf-8", "replace")
