"""Starts systemd units, and waits until their servers work."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman_installer.host import Host, InstallError, run

POLL_S: Final = 0.25
CRASH_CHECK_S: Final = 2.0
MAX_CRASHES: Final = 2  # a server that exits this often during one wait will not recover by itself
LOG_TAIL_LINES: Final = 12
TRANSIENT_REASONS: Final = ("ServiceUnavailable", "Timeout", "TooManyRequests")

T = TypeVar("T")


def properties(unit: str) -> dict[str, str]:
    names = "LoadState,ActiveState,UnitFileState,NRestarts,NeedDaemonReload"
    return dict(line.split("=", 1) for line in run("systemctl", "show", f"--property={names}", unit).splitlines())


def is_active(unit: str) -> bool:
    return properties(unit)["ActiveState"] == "active"


def start(host: Host, unit: str) -> None:
    """Enable a unit, and start it unless it is running."""
    state = properties(unit)
    if state["LoadState"] == "masked":
        raise InstallError(f"the unit {unit} is masked: run `sudo systemctl unmask {unit}`")
    if state["UnitFileState"] in ("disabled", "") and host.change(f"enable {unit}"):
        run("systemctl", "enable", "--quiet", unit)
    if state["ActiveState"] != "active":
        restart(host, unit)


def restart(host: Host, unit: str) -> None:
    if host.change(f"start {unit}"):
        run("systemctl", "daemon-reload")
        run("systemctl", "restart", unit)
        host.restarted(unit)


def stop(host: Host, unit: str) -> None:
    if properties(unit)["ActiveState"] != "inactive" and host.change(f"stop {unit}"):
        run("systemctl", "stop", unit)


def wait(problem: Callable[[], str], timeout_s: float, *, unit: str = "") -> None:
    """Wait until `problem` returns "". Raises InstallError at the timeout, or as soon as `unit` keeps exiting."""
    clock = SystemClock()
    began = checked = clock.monotonic()
    restarts = int(properties(unit)["NRestarts"]) if unit else 0
    while True:
        try:
            waiting_for = problem()
        except ApiError as error:
            waiting_for = error.message
        if not waiting_for:
            return
        if unit and clock.monotonic() - checked > CRASH_CHECK_S:
            checked = clock.monotonic()
            if int(properties(unit)["NRestarts"]) - restarts >= MAX_CRASHES:
                raise InstallError(f"{unit} keeps exiting{_log_tail(unit)}")
        if clock.monotonic() - began > timeout_s:
            raise InstallError(f"timed out after {timeout_s:g}s: {waiting_for}{_log_tail(unit) if unit else ''}")
        time.sleep(POLL_S)


def retry(call: Callable[[], T], timeout_s: float) -> T:
    """Repeat an API call while the control plane is slow or has no leader. Raises InstallError at the timeout."""
    clock = SystemClock()
    began = clock.monotonic()
    while True:
        try:
            return call()
        except ApiError as error:
            if error.reason not in TRANSIENT_REASONS:
                raise
            if clock.monotonic() - began > timeout_s:
                raise InstallError(
                    f"timed out after {timeout_s:g}s: {error.message}. If this machine is slow, repeat this command "
                    "with a longer --timeout"
                ) from None
        time.sleep(POLL_S)


def _log_tail(unit: str) -> str:
    lines = run("journalctl", "--no-pager", "--output=cat", f"--lines={LOG_TAIL_LINES}", f"--unit={unit}", check=False)
    return f". The end of `journalctl -u {unit}`:" + "".join(f"\n  {line}" for line in lines.splitlines())
