"""Chooses a container's AppArmor profile, and loads the default profile into the kernel.

The default profile is Steersman's own, not containerd's. Older containerd versions generate a profile that blocks the
signals of runc and crun on hosts with AppArmor 4, so that containers cannot be stopped.

The profile denies mounts, and writes to the host's settings in /proc and /sys. A container may signal and trace only
processes with the same profile.

A pod whose own profile is missing does not start. In an unconfined container, the host's profiles apply to programs
with the same path, such as /usr/sbin/mysqld.
"""

from __future__ import annotations

import logging
import os
import shutil
from pathlib import Path
from typing import Final

from steersman_node.host import commands
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, RuntimeFailure, Security

log = logging.getLogger(__name__)

ENABLED = Path("/sys/module/apparmor/parameters/enabled")
LOADED_PROFILES = Path("/sys/kernel/security/apparmor/profiles")  # lines of "name (mode)"
ABI = Path("/etc/apparmor.d/abi/3.0")  # pinned, so that a newer parser does not deny what the rules do not mention
PARSER: Final = "apparmor_parser"
NOT_ENABLED: Final = "AppArmor is not enabled on the host"  # the kubelet's words
# A loaded profile is never replaced. To change the rules, change the name too.
DEFAULT_PROFILE: Final = "steersman-default"
# The runtime may stack its own profile on this one, which gives labels such as "crun//&steersman-default".
_OWN_PROCESSES: Final = f'"{{,**&}}{DEFAULT_PROFILE}{{,//&**}}"'
_RULES: Final = f"""\
profile {DEFAULT_PROFILE} flags=(attach_disconnected,mediate_deleted) {{
  capability,
  file,
  network,
  unix,
  umount,
  signal (receive),
  signal (send) peer={_OWN_PROCESSES},
  ptrace (readby, tracedby),
  ptrace (read, trace) peer={_OWN_PROCESSES},

  deny mount,
  # Only the directories of processes and the namespaced settings of /proc are writable.
  deny /proc/* w,
  deny /proc/{{acpi,bus,driver,fs,irq,scsi}}/** w,
  deny /proc/sys/{{abi,debug,dev,fs,user,vm}}/** w,
  deny /proc/sys/kernel/{{[^s],s[^h]}}** w,
  deny /proc/{{kcore,kmem,mem,sysrq-trigger}} rwlk,
  # Only the cgroups of /sys are writable.
  deny /sys/{{[^f],f[^s],fs/[^c]}}** wlk,
  deny /sys/{{firmware,kernel/security,devices/virtual/powercap}}/** rwlk,
}}
"""


def is_enabled() -> bool:
    """Whether the kernel enforces AppArmor, and lets this host manage its profiles."""
    try:
        with LOADED_PROFILES.open("rb"):  # a container may see this file without being allowed to open it
            return ENABLED.read_text().startswith("Y")
    except OSError:
        return False


def host_problem() -> str:
    """Why this host cannot run pods that name a profile. Empty if it can."""
    if not is_enabled():
        return NOT_ENABLED
    return "" if _parser() else f"{NOT_ENABLED}: {PARSER} is missing, install the package apparmor"


async def profile_for(security: Security) -> str:
    """Return the name of a container's profile, or "" for none. Load the default profile if it is needed.

    On a host without AppArmor, RuntimeDefault means no profile. Admission has already rejected the pods that request it
    explicitly.

    Raises:
        RuntimeFailure: CreateContainerError: the named profile is not loaded, or the default one cannot be loaded.
    """
    if security.apparmor == "Localhost":
        if not is_enabled():
            raise _failure(f"apparmor is not supported: {NOT_ENABLED}")
        if not await in_thread(_is_loaded, security.apparmor_profile):
            raise _failure(f"apparmor profile not found {security.apparmor_profile}")
        return security.apparmor_profile
    if security.apparmor != "RuntimeDefault" or security.privileged:
        return ""
    if await in_thread(host_problem):
        return ""
    if not await in_thread(_is_loaded, DEFAULT_PROFILE):  # a restart of apparmor.service can unload it
        try:
            await _load_default()
        except RuntimeFailure as error:
            if not security.apparmor_optional:
                raise
            log.warning("a container that names no AppArmor profile runs unconfined: %s", error)
            return ""
    return DEFAULT_PROFILE


def default_profile() -> str:
    """The source of the default profile."""
    return f'abi "{ABI}",\n{_RULES}' if ABI.exists() else _RULES


def _parser() -> str | None:
    return shutil.which(PARSER, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")


def _is_loaded(name: str) -> bool:
    try:
        lines = LOADED_PROFILES.read_text(errors="replace").splitlines()
    except OSError as error:
        raise _failure(f"cannot list the loaded profiles: {error}") from error
    return any(line.rpartition(" (")[0] == name for line in lines)


async def _load_default() -> None:
    try:
        program = await in_thread(_parser) or PARSER
        profile = await in_thread(default_profile)
        parser = await commands.run_in_thread(program, "--replace", "--skip-cache", stdin=profile.encode())
    except OSError as error:
        raise _failure(f"cannot run {PARSER}: {error}") from error
    if parser.returncode:
        raise _failure(f"cannot load the profile {DEFAULT_PROFILE}: {parser.stdout.decode(errors='replace').strip()}")


def _failure(reason: str) -> RuntimeFailure:
    """The error in the words that the kubelet reports from containerd."""
    return RuntimeFailure(
        CREATE_CONTAINER_ERROR, f"failed to get container spec opts: failed to generate apparmor spec opts: {reason}"
    )
