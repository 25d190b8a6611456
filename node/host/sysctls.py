"""Kernel parameters of a pod's own namespaces (securityContext.sysctls).

Safe sysctls affect nothing outside the pod. A pod that requests an unsafe sysctl is rejected, unless the node allows
that sysctl.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Collection, Container, Iterable
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from node.host.mounts import enter
from steersman.types.core import Pod
from steersman_common.sysctls import IPC_PREFIXES, SAFE

ROOT: Final = Path("/proc/sys")


def requested(pod: Pod) -> tuple[tuple[str, str], ...]:
    """Return a pod's sysctls as (dotted name, value)."""
    context = pod.spec.security_context
    return (
        tuple((sysctl["name"].replace("/", "."), sysctl.get("value", "")) for sysctl in context.sysctls)
        if context
        else ()
    )


def parse_allowed(flags: Iterable[str]) -> tuple[str, ...]:
    """Parse the values of --allowed-unsafe-sysctls. Raises ValueError."""
    patterns = tuple(",".join(flags).replace("/", ".").replace(",", " ").split())
    for pattern in patterns:
        if not re.fullmatch(r"[a-z0-9_.-]+\*?", pattern) or not pattern.startswith(("net.", *IPC_PREFIXES)):
            raise ValueError(
                f"the sysctl {pattern!r} is not known to be namespaced. A name must start with one of net., "
                f"{', '.join(IPC_PREFIXES)} and may end in '*'. Set other sysctls on the host"
            )
    return patterns


def forbidden(pod: Pod, allowed: Collection[str]) -> str:
    """Return the rejection message for a pod with an unsafe sysctl that is not allowed, or ""."""
    names = [name for name, _ in requested(pod) if not any(fnmatchcase(name, pattern) for pattern in (*SAFE, *allowed))]
    if not names:
        return ""
    try:
        fix = f"start the node's agent with --allowed-unsafe-sysctls={','.join(parse_allowed(names))}"
    except ValueError as error:
        fix = str(error)
    return f'forbidden sysctl: "{names[0]}" not allowlisted: {fix}'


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
    """Set parameters of a network namespace. Call it in a thread that is not reused. Raises OSError."""
    enter(netns)
    write(sysctls, ("net",))
