"""Chooses the user of a command that does not run as its container's user, as `docker exec --user` does.

The name is looked up in the running container, because entrypoints often add a user or change its ID.
"""

from __future__ import annotations

import contextlib
import os
import stat
from typing import Any

from steersman_node.host import syscalls
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.containers.rootfs import MAX_BYTES
from steersman_node.runtime.interface import RuntimeFailure, Security
from steersman_node.runtime.oci import users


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

    The container controls these files, so one is opened only when it is known not to be a FIFO or a device.
    """
    with contextlib.ExitStack() as cleanup:
        directory = os.open(root, os.O_PATH | os.O_DIRECTORY)
        cleanup.callback(os.close, directory)
        try:
            handle = syscalls.open_in_root(directory, path, os.O_PATH)
        except (FileNotFoundError, NotADirectoryError):
            return ""
        cleanup.callback(os.close, handle)
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            return ""
        with os.fdopen(os.open(f"/proc/self/fd/{handle}", os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            return (file.read(MAX_BYTES) or b"").decode("utf-8", "replace")
