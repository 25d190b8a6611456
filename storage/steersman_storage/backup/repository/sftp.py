"""The SSH connection of a leader's job to an SFTP repository.

A job starts restic many times, and firewalls limit logins: `ufw limit` allows five in 30 seconds. So the first ssh stays
in the background, and the others open their sessions in its connection. If that breaks, the next one logs in again.

The program sftp uses that connection too, for whatever needs no key (`rawfiles`).
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_storage.backup.repository import rawfiles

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
# Only for such a path is it certain that restic and sftp mean the same directory: both give other characters a meaning.
PLAIN_REPOSITORY: Final = re.compile(r"sftp:(//[^/]+/|[^/:]+:)(?P<path>/[\w./-]+)", re.ASCII)


@dataclass(frozen=True)
class ServerFiles:
    """The files of a repository at `path` on a server. `config` is ssh's configuration, in the job's directory."""

    config: Path
    account: str
    port: str
    path: str

    def ids(self, kind: rawfiles.Kind) -> set[str]:
        lines = self._run(f"ls -1 {self.path}/{kind}").splitlines()
        return rawfiles.ids_among(line.rpartition("/")[2] for line in lines)

    def pack_checksum(self, pack_id: str) -> str:
        with tempfile.TemporaryDirectory(dir=self.config.parent) as directory:
            self._run(f"get {self.path}/{rawfiles.pack_path(pack_id)}", cwd=directory)
            return rawfiles.checksum(Path(directory, pack_id))

    def _run(self, request: str, cwd: str | None = None) -> str:
        command = ("sftp", "-q", "-b", "-", "-F", str(self.config), "-P", self.port, self.account)
        result = subprocess.run(command, input=request.encode(), capture_output=True, cwd=cwd, check=False)
        if result.returncode:
            raise OSError(result.stderr.decode(errors="replace"))
        return result.stdout.decode(errors="replace")


def files_of(repository: str, config: Path, account: str, port: str) -> ServerFiles | None:
    """Return None if only restic should read this repository."""
    match = PLAIN_REPOSITORY.fullmatch(repository)
    if match is None or ".." in match["path"] or not can_share(config.parent):
        return None
    return ServerFiles(config, account, port, match["path"])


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
    if strictpath.exists(directory / SOCKET):
        command = ("ssh", "-F", "none", "-S", str(directory / SOCKET), "-O", "exit", "unused")
        with suppress(OSError, subprocess.TimeoutExpired):
            subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=CLOSE_TIMEOUT_S, check=False)
