"""Kernel parameters of a pod's own namespaces (securityContext.sysctls).

Only those are set that touch nothing outside the pod; a pod that asks for others is rejected.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from pathlib import Path
from typing import Final

from steersman.types.core import Pod
from steersman_common.sysctls import SAFE

ROOT: Final = Path("/proc/sys")


def requested(pod: Pod) -> tuple[tuple[str, str], ...]:
    """The parameters that a pod sets, their names with dots."""
    context = pod.spec.security_context
    return tuple((one["name"].replace("/", "."), one.get("value", "")) for one in context.sysctls) if context else ()


def forbidden(pod: Pod) -> str:
    """Why a pod cannot run here; empty: it can."""
    names = [name for name, _ in requested(pod) if name not in SAFE]
    return f'forbidden sysctl: "{names[0]}" not allowlisted' if names else ""


def write(wanted: Iterable[tuple[str, str]], new: Container[str]) -> None:
    """Set parameters of the calling thread's `new` namespaces only: the others may be the host's. Raises OSError."""
    for name, value in wanted:
        if ("net" if name.startswith("net.") else "ipc") in new:
            (ROOT / name.replace(".", "/")).write_text(value)
