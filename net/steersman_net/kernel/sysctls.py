"""Reads and writes the network sysctls of the calling thread's network namespace."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman_net.plan import OWN_LINKS, is_pod_link

ROOT: Final = Path("/proc/sys/net")


def read(path: str) -> str | None:
    """Return a sysctl's value, or None if the kernel lacks it."""
    try:
        return (ROOT / path).read_text().strip()
    except OSError:
        return None


def write(path: str, value: str, *, needed: bool) -> None:
    """Write a sysctl. Errors are ignored unless it is `needed`, because this kernel may lack it."""
    try:
        (ROOT / path).write_text(value)
    except OSError:
        if needed:
            raise


def keep_router_advertisements() -> None:
    """Let the interfaces that accept router advertisements, and future ones, continue once IPv6 forwarding is on.

    Turning forwarding on deletes the advertised default routes of every interface whose `accept_ra` is not 2.
    """
    for directory in (ROOT / "ipv6/conf").iterdir():
        prefix = f"ipv6/conf/{directory.name}"
        is_ours = directory.name in OWN_LINKS or is_pod_link(directory.name)
        if not is_ours and (read(f"{prefix}/accept_ra"), read(f"{prefix}/forwarding")) == ("1", "0"):
            write(f"{prefix}/accept_ra", "2", needed=False)  # the interface may have vanished
