"""Chooses the user of a command that does not run as its container's user, as `docker exec --user` does.

The name is looked up in the running container, because entrypoints often add a user or change its ID.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from typing import Any, Final

from node.host.isolation import in_thread
from node.runtime.containers.rootfs import MAX_BYTES
from node.runtime.interface import RuntimeFailure, Security
from node.runtime.oci import users

MAX_NAMES: Final = 100  # in a path with its links written out


async def switch(oci_spec: dict[str, Any], pid: int, security: Security) -> None:
    """Give the `process` of a running container's OCI spec the user of `security`. Raises RuntimeFailure."""
    try:
        passwd = await in_thread(read_file, f"/proc/{pid}/root", "/etc/passwd")
        group = await in_thread(read_file, f"/proc/{pid}/root", "/etc/group")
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


def read_file(root: str, path: str) -> str:
    """Return the text of a regular file below `root`, or "" if there is none. Raises OSError.

    The container controls these files. So its links are resolved here, where they cannot leave `root`, and the file is
    opened only when it is known not to be a FIFO or a device.
    """
    with contextlib.ExitStack() as cleanup:
        trail = [os.open(root, os.O_PATH | os.O_DIRECTORY)]  # from the root to the latest name
        cleanup.callback(os.close, trail[0])
        names = path.split("/")
        for _ in range(MAX_NAMES):
            if not names:
                return _text_of(trail[-1])
            name = names.pop(0)
            if name == "..":
                trail = trail[:-1] or trail
            elif name not in ("", "."):
                try:
                    handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=trail[-1])
                except (FileNotFoundError, NotADirectoryError):
                    return ""
                cleanup.callback(os.close, handle)
                if stat.S_ISLNK(os.fstat(handle).st_mode):
                    target = os.readlink("", dir_fd=handle)
                    names[:0] = target.split("/")
                    trail = trail[:1] if target.startswith("/") else trail
                else:
                    trail.append(handle)
    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)


def _text_of(handle: int) -> str:
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        return ""
    with os.fdopen(os.open(f"/proc/self/fd/{handle}", os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        return (file.read(MAX_BYTES) or b"").decode("utf-8", "replace")
