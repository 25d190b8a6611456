"""SELinux. Steersman labels nothing and ships no policy, so the check looks for denials of the programs that it runs."""

from __future__ import annotations

import datetime as dt
import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, ok, skipped, warning
from steersman_node.checks.system import read_text

CHECK: Final = "selinux"
AUDIT_LOG: Final = Path("/var/log/audit/audit.log")
TAIL_BYTES: Final = 1 << 20
RECENT: Final = dt.timedelta(hours=1)
PROGRAMS: Final = ("containerd", "runc", "slirp4netns", "steer")  # prefixes of process names
_DENIAL: Final = re.compile(
    r'audit\((\d+)\.[\d:]*\): avc:\s+denied\s+\{ ([\w ]*) \}[^{\n]{0,100}? comm="([^"]+)".{0,1024} permissive=0'
)


@dataclass(frozen=True, slots=True)
class Selinux:
    enforcing: bool
    audit_log: str | None = None  # the tail of the log, or None if it is unreadable


def read() -> Selinux:
    if read_text("/sys/fs/selinux/enforce").strip() != "1":
        return Selinux(enforcing=False)
    try:
        with AUDIT_LOG.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - TAIL_BYTES))
            return Selinux(enforcing=True, audit_log=log.read().decode(errors="replace"))
    except OSError:
        return Selinux(enforcing=True)


def judge(selinux: Selinux, now: dt.datetime) -> list[Finding]:
    if not selinux.enforcing:
        return []
    if selinux.audit_log is None:
        return [skipped(CHECK, f"SELinux is enforcing; looking for denials needs root and {AUDIT_LOG}")]
    denials = {
        program: permission
        for time, permission, program in _DENIAL.findall(selinux.audit_log)
        if program.startswith(PROGRAMS) and int(time) >= (now - RECENT).timestamp()
    }
    if not denials:
        return [ok(CHECK, "SELinux is enforcing, and denied nothing to the container runtime in the last hour")]
    listed = ", ".join(f"{permission} to {program}" for program, permission in denials.items())
    fix = "sudo dnf install container-selinux; if denials continue, `sudo ausearch -m avc -ts today | audit2why` explains them"
    return [warning(CHECK, f"SELinux denied {listed} in the last hour", fix)]
