"""The SSH connection of a leader's job to an SFTP repository.

A job starts restic many times, and firewalls limit logins: `ufw limit` allows five in 30 seconds. So the first ssh stays
in the background, and the others open their sessions in its connection. If that breaks, the next one logs in again.
"""

from __future__ import annotations

import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final

SOCKET: Final = "ssh"
MAX_SOCKET_PATH: Final = 85  # bytes. The kernel allows about 104, and ssh first adds 17 to the name
IDLE_S: Final = 15 * 60  # after which the connection of a killed job ends
CLOSE_TIMEOUT_S: Final = 5
OPTIONS: Final = (
    "BatchMode=yes",
    "IdentitiesOnly=yes",
    "StrictHostKeyChecking=yes",
    "ConnectTimeout=20",
    "ServerAliveInterval=60",
)


def can_share(directory: Path) -> bool:
    return len(bytes(directory / SOCKET)) <= MAX_SOCKET_PATH


def configuration(directory: Path, key: Path, known_hosts: Path) -> bytes:
    """Return ssh's configuration for a job with this private directory."""
    options = [*OPTIONS, f"IdentityFile={key}", f"UserKnownHostsFile={known_hosts}"]
    if can_share(directory):
        options += ["ControlMaster=auto", f"ControlPath={directory / SOCKET}", f"ControlPersist={IDLE_S}"]
    return "\n".join(options).encode()


def close(directory: Path) -> None:
    """End a job's connection, if it has one."""
    if (directory / SOCKET).exists():
        command = ("ssh", "-F", "none", "-S", str(directory / SOCKET), "-O", "exit", "unused")
        with suppress(OSError, subprocess.TimeoutExpired):
            subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=CLOSE_TIMEOUT_S, check=False)
