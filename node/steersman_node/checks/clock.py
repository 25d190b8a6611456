"""The host's clock. Certificates are refused when the clocks of two hosts differ by more than a few minutes."""

from __future__ import annotations

import ctypes
import datetime as dt
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.clock import Clock
from steersman_common.checks.findings import Finding, ok, skipped, warning
from steersman_node.checks.system import System

CHECK: Final = "clock"
TIME_ERROR: Final = 5  # adjtimex(2): the clock is not synchronized
TIMEX_BYTES: Final = 512  # more than struct timex has on any architecture
TOLERANCE: Final = dt.timedelta(days=1)  # covers files that were unpacked in another time zone


@dataclass(frozen=True, slots=True)
class HostTime:
    now: dt.datetime
    installed: dt.datetime  # when Steersman's files were written, which is a lower bound for the real time
    synchronized: bool | None  # None if the kernel does not report it


def read(clock: Clock) -> HostTime:
    state = ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(TIMEX_BYTES))  # a zeroed struct changes nothing
    installed = dt.datetime.fromtimestamp(Path(__file__).stat().st_mtime, dt.UTC)
    return HostTime(clock.now(), installed, None if state < 0 else state != TIME_ERROR)


def judge(time: HostTime, system: System, *, has_peers: bool) -> list[Finding]:
    """Check the host's clock.

    It needs synchronization only if the cluster has other machines (`has_peers`). A lab's hosts share one clock.
    """
    now = f"{time.now:%Y-%m-%d %H:%M} UTC"
    if time.now < time.installed - TOLERANCE:
        message = (
            f"the clock shows {now}, but Steersman was installed on {time.installed:%Y-%m-%d}: certificates will "
            "be rejected as not yet valid"
        )
        return [warning(CHECK, message, _synchronize(system))]
    if time.synchronized:
        return [ok(CHECK, f"{now}, synchronized")]
    if not has_peers:
        return [ok(CHECK, now)]
    if time.synchronized is None:
        return [skipped(CHECK, f"{now}; the kernel does not report whether the clock is synchronized")]
    return [
        warning(CHECK, "the clock is not synchronized, and will drift away from the other hosts", _synchronize(system))
    ]


def _synchronize(system: System) -> str:
    if system.wsl:
        return "sudo hwclock --hctosys"
    if system.in_container:
        return "synchronize the clock of the container's host"
    if system.uses_dnf:
        return "sudo dnf install chrony && sudo systemctl enable --now chronyd"
    return "sudo timedatectl set-ntp true" + (" || sudo apt-get install systemd-timesyncd" if system.uses_apt else "")
