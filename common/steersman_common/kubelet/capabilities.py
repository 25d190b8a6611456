"""Computes a container's Linux capabilities from its securityContext. Pure.

The order is containerd's: add ALL, drop ALL, add the named capabilities, drop the named ones. Unknown names have no
effect. Unlike containerd, we accept the prefix `CAP_`, because ignoring `drop: [CAP_NET_RAW]` helps nobody.

Source: WithCapabilities in containerd's internal/cri/opts.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman.types.core import Capabilities

DEFAULT_CAPABILITIES = (
    "CAP_AUDIT_WRITE",
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_MKNOD",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_RAW",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETPCAP",
    "CAP_SETUID",
    "CAP_SYS_CHROOT",
)  # fmt: skip

# Numbered as in linux/capability.h; the host may hold fewer (HostLimits.capabilities).
ALL_CAPABILITIES = (
    "CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_DAC_READ_SEARCH", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL", "CAP_SETGID",
    "CAP_SETUID", "CAP_SETPCAP", "CAP_LINUX_IMMUTABLE", "CAP_NET_BIND_SERVICE", "CAP_NET_BROADCAST", "CAP_NET_ADMIN",
    "CAP_NET_RAW", "CAP_IPC_LOCK", "CAP_IPC_OWNER", "CAP_SYS_MODULE", "CAP_SYS_RAWIO", "CAP_SYS_CHROOT",
    "CAP_SYS_PTRACE", "CAP_SYS_PACCT", "CAP_SYS_ADMIN", "CAP_SYS_BOOT", "CAP_SYS_NICE", "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME", "CAP_SYS_TTY_CONFIG", "CAP_MKNOD", "CAP_LEASE", "CAP_AUDIT_WRITE", "CAP_AUDIT_CONTROL",
    "CAP_SETFCAP", "CAP_MAC_OVERRIDE", "CAP_MAC_ADMIN", "CAP_SYSLOG", "CAP_WAKE_ALARM", "CAP_BLOCK_SUSPEND",
    "CAP_AUDIT_READ", "CAP_PERFMON", "CAP_BPF", "CAP_CHECKPOINT_RESTORE",
)  # fmt: skip

_ALL: Final = "CAP_ALL"


def granted(capabilities: Capabilities) -> frozenset[str]:
    """Return the capabilities of an unprivileged container."""
    add = _canonical(capabilities.add)
    drop = _canonical(capabilities.drop)
    base = set(ALL_CAPABILITIES if _ALL in add else DEFAULT_CAPABILITIES)
    if _ALL in drop:
        base.clear()
    return frozenset((base | add) - drop).intersection(ALL_CAPABILITIES)


def unknown(capabilities: Capabilities) -> list[str]:
    """Return the names that are no capabilities."""
    names = (*capabilities.add, *capabilities.drop)
    return [name for name in names if _canonical([name]).isdisjoint((_ALL, *ALL_CAPABILITIES))]


def _canonical(names: Iterable[str]) -> set[str]:
    return {"CAP_" + name.upper().removeprefix("CAP_") for name in names}
