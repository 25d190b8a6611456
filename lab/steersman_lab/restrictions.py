"""Translates the systemd restrictions of an installed member into instructions for `steersman_lab.host_init`.

Lab hosts have no systemd. Their members still run as an unprivileged user under the settings in
`control/steersman_control/member/restrictions.conf`, which Ansible puts into the unit. A member that breaks under those settings
therefore breaks in a lab too. A setting that this module does not know is an error.

Members run as root instead, with a warning, if a flag names a file that they could not read, without `libseccomp2`, or
if other users cannot read Steersman's installation.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final

import steersman_control
from steersman import _seccomp as seccomp
from steersman._seccomp import Argument, Rule
from steersman_lab import installation
from steersman_lab.topology import LabError

DEFINITION: Final = Path(steersman_control.__file__).parent / "member/restrictions.conf"
GROUPS_FILE: Final = Path(__file__).with_name("syscall-groups.txt")
USER_ID: Final = 60998  # also the group ID. It has no account, and no tool allocates it. Envoy uses 60999.
DATA_DIRECTORY, ETC_DIRECTORY = "/var/lib/steersman", "/etc/steersman"
BACKUP_DIRECTORY: Final = Path(
    "/var/backups/steersman-lab"
)  # on the machine: all members share it, and it outlives labs

# Settings that are applied with this value only. `host_init.restrict` always applies the first group.
FIXED: Final = {
    "CapabilityBoundingSet": "",
    "NoNewPrivileges": "true",
    "PrivateDevices": "true",
    "ProtectSystem": "strict",
    "ProtectProc": "invisible",
    "ProcSubset": "pid",
    # These follow from the first group, the system call filter, and the host's own IPC namespace.
    "ProtectClock": "true",
    "ProtectControlGroups": "true",
    "ProtectHostname": "true",
    "ProtectKernelLogs": "true",
    "ProtectKernelModules": "true",
    "ProtectKernelTunables": "true",
    "RemoveIPC": "true",
    "RestrictRealtime": "true",
    "SystemCallArchitectures": "native",
    # This module applies these.
    "LockPersonality": "true",
    "PrivateTmp": "true",
    "ProtectHome": "true",
    "RestrictNamespaces": "true",
    "RestrictSUIDSGID": "true",
}
VARIABLE: Final = ("UMask", "RestrictAddressFamilies", "SystemCallFilter", "SystemCallErrorNumber")
HOME_DIRECTORIES: Final = ("/home", "/root")  # /run/user is already hidden by the host's own /run
TEMPORARY_DIRECTORIES: Final = ("/tmp", "/var/tmp")  # noqa: S108 - they are replaced, not used
ADDRESS_FAMILIES: Final = range(64)  # Linux has fewer
NAMESPACE_FLAGS: Final = (1 << 17, *(1 << bit for bit in range(25, 31)))  # CLONE_NEW*
MODE_ARGUMENTS: Final = {"chmod": 1, "fchmod": 1, "fchmodat": 2, "mkdir": 1, "mkdirat": 2}

Settings = dict[str, list[str]]


def parse(text: str) -> Settings:
    """Parse NAME=VALUE lines into each setting's values. Raises LabError if a lab would not apply exactly these."""
    settings: Settings = {}
    for line in text.splitlines():
        if line and not line.startswith("#"):
            name, _, value = line.partition("=")
            settings.setdefault(name, []).append(value)
    fixed = {name: values[-1] for name, values in settings.items() if name not in VARIABLE}
    if differences := sorted({name for name, _ in fixed.items() ^ FIXED.items()}):
        raise LabError(f"{DEFINITION} and {__file__} disagree about {', '.join(differences)}")
    return settings


def denied_calls(filters: Sequence[str]) -> set[str]:
    """The system calls that `SystemCallFilter=` lines forbid, if the first line is an allow list."""
    paragraphs = (paragraph.split() for paragraph in GROUPS_FILE.read_text().split("\n\n")[1:])
    groups = {name: set(calls) for name, *calls in paragraphs}
    denied = set(groups["@known"])
    for line in filters:
        names = line.removeprefix("~").split()
        calls = {call for name in names for call in (groups[name] if name.startswith("@") else [name])}
        denied = denied | calls if line.startswith("~") else denied - calls
    return denied


def _rules(settings: Settings) -> Iterator[Rule]:
    """Yield the seccomp rules that implement the systemd settings."""
    forbidden = seccomp.fail_with(errno.EPERM)
    filtered = seccomp.fail_with(getattr(errno, settings["SystemCallErrorNumber"][-1]))
    yield from (Rule(call, filtered) for call in sorted(denied_calls(settings["SystemCallFilter"])))
    families = {getattr(socket, name) for line in settings["RestrictAddressFamilies"] for name in line.split()}
    unsupported = seccomp.fail_with(errno.EAFNOSUPPORT)
    yield from (Rule("socket", unsupported, Argument(0, other)) for other in ADDRESS_FAMILIES if other not in families)
    yield from (Rule(call, forbidden) for call in ("personality", "setns"))
    for call in ("clone", "unshare"):
        yield from (Rule(call, forbidden, Argument(0, flag, flag)) for flag in NAMESPACE_FLAGS)
    for call, position in MODE_ARGUMENTS.items():
        yield from (Rule(call, forbidden, Argument(position, bit, bit)) for bit in (stat.S_ISUID, stat.S_ISGID))
    # A filter cannot see these calls' flags. ENOSYS makes libc fall back to the older calls.
    yield from (Rule(call, seccomp.fail_with(errno.ENOSYS)) for call in ("clone3", "openat2"))


@cache
def _settings() -> Settings:
    return parse(DEFINITION.read_text())


@cache
def _system_call_filter() -> bytes:
    return seccomp.compile_filter(seccomp.ALLOW, _rules(_settings()))


def obstacle(control_flags: Sequence[str]) -> str:
    """Why members with these flags must run as root, and how to change that. Empty if they can be restricted."""
    for flag in control_flags:
        path = Path(flag.partition("=")[2] if flag.startswith("--") else flag)
        if path.is_absolute() and not any(map(path.is_relative_to, (DATA_DIRECTORY, ETC_DIRECTORY))):
            return (
                f"--control-flag names {path}. Use a path under the control hosts' {DATA_DIRECTORY} or {ETC_DIRECTORY}"
            )
    if private := installation.private_file():
        return f"other users cannot read {private}. Run `chmod -R o+rX` on the directory where Steersman is installed"
    try:
        _system_call_filter()
    except OSError as error:
        return str(error)
    return ""


def _backup_directory() -> list[str]:
    """Create the directory for scheduled backups. Returns nothing if the machine does not allow that."""
    with suppress(OSError):
        BACKUP_DIRECTORY.mkdir(parents=True, exist_ok=True)
        os.chown(BACKUP_DIRECTORY, USER_ID, USER_ID, follow_symlinks=False)
        return [str(BACKUP_DIRECTORY)]
    return []


def accounts() -> str:
    """A control host's /etc/passwd. ssh, which SFTP backups use, refuses to run for a user without an entry."""
    member = f"steersman-lab:x:{USER_ID}:{USER_ID}::{DATA_DIRECTORY}:/usr/sbin/nologin\n"
    return member + Path("/etc/passwd").read_text(errors="replace")


def for_member(pki_directory: str) -> dict[str, Any]:
    """The `restrictions` of a member's service, as `host_init.restrict` takes them. Call `obstacle` first."""
    installation.refresh_bytecode()
    visible = installation.directories()
    hidden = {*HOME_DIRECTORIES, *(str(parent) for path in visible if (parent := installation.private_parent(path)))}
    return {
        "user": USER_ID,
        "umask": int(_settings()["UMask"][-1], 8),
        "owned": [DATA_DIRECTORY, ETC_DIRECTORY],
        "writable": [DATA_DIRECTORY, pki_directory, *_backup_directory()],
        "hidden": sorted(hidden),
        "temporary": TEMPORARY_DIRECTORIES,
        "visible": [str(path) for path in visible],
        "seccomp": _system_call_filter().hex(),
    }
