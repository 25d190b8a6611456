"""Sets the kernel parameters of a pod's own namespaces (securityContext.sysctls)."""

from __future__ import annotations

import subprocess
from collections.abc import Container, Iterable
from pathlib import Path
from typing import Final

from steersman_node.host.mounts import enter

ROOT: Final = Path("/proc/sys")


def needs_interface(name: str) -> bool:
    """Whether a parameter exists only once the pod is attached to the network."""
    return name.startswith("net.") and ".eth0." in name


def write(sysctls: Iterable[tuple[str, str]], new: Container[str], root_id: int = 0) -> None:
    """Set the sysctls that belong to the calling thread's `new` namespaces. Raises OSError.

    Other sysctls are skipped, because their namespaces may be the host's.
    `root_id` is the host's ID of the pod's root user. On newer kernels, only that user may set the IPC parameters.
    """
    for name, value in sysctls:
        if ("net" if name.startswith("net.") else "ipc") in new:
            try:
                _write(ROOT / name.replace(".", "/"), value, root_id)
            except (FileNotFoundError, PermissionError) as error:
                raise OSError(
                    f"this kernel does not let a pod set {name}: check the name, or set it on the host"
                ) from error
            except OSError as error:
                raise OSError(f"cannot set the sysctl {name} to {value!r}: {error.strerror}") from error


def _write(path: Path, value: str, root_id: int) -> None:
    try:
        path.write_text(value)
    except PermissionError:
        # Retry as the pod's root user in a child process, which inherits this thread's namespaces. Changing our own
        # user would affect all threads. With `user=`, Python would call fork(), and gRPC's fork handlers can crash.
        command = ["unshare", f"--setuid={root_id}", "tee", str(path)]
        if not root_id or subprocess.run(command, input=value.encode(), capture_output=True, check=False).returncode:
            raise


def write_in(netns: str, sysctls: Iterable[tuple[str, str]]) -> None:
    """Set parameters of a network namespace. Call it with `in_thread`. Raises OSError."""
    enter(netns)
    write(sysctls, ("net",))
