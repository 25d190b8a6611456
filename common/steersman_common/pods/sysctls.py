"""The kernel parameters that a pod may set: those that affect nothing outside it.

A pod that requests an unsafe sysctl is rejected, unless the node allows that sysctl.

Source of the list: Kubernetes' pkg/kubelet/sysctl/safe_sysctls.go.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from steersman.types.core import Pod

# The minor version of Kubernetes whose Pod Security Standards first allowed each safe sysctl.
SAFE_SINCE: Final = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
    "net.ipv4.tcp_notsent_lowat": 37,
    "net.ipv4.tcp_slow_start_after_idle": 37,
}
SAFE: Final = frozenset(SAFE_SINCE)
# The prefixes of the parameters that belong to an IPC namespace.
IPC_PREFIXES: Final = ("kernel.sem", "kernel.msg", "kernel.shm", "fs.mqueue.")


def requested(pod: Pod) -> tuple[tuple[str, str], ...]:
    """Return a pod's sysctls as (dotted name, value)."""
    context = pod.spec.security_context
    return (
        tuple((sysctl["name"].replace("/", "."), sysctl.get("value", "")) for sysctl in context.sysctls)
        if context
        else ()
    )


def split_patterns(lists: Iterable[str]) -> tuple[str, ...]:
    """Return the dotted names or patterns in comma-separated lists."""
    return tuple(",".join(lists).replace("/", ".").replace(",", " ").split())


def parse_allowed(flags: Iterable[str]) -> tuple[str, ...]:
    """Parse the values of --allowed-unsafe-sysctls. Raises ValueError."""
    patterns = split_patterns(flags)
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
