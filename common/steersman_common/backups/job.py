"""The messages and rules that a control plane member shares with the child process that runs a scheduled backup."""

from __future__ import annotations

import re
from typing import Final, Literal

import msgspec

Action = Literal["init", "check", "backup", "recover"]

STOP_S: Final = 45.0  # how long a stopping job may take to run post hooks and remove restic's lock
_ACCOUNT: Final = r"(?P<user>\w[\w.-]*)@(?P<host>\w[\w.-]*)"
SFTP_FORMS: Final = (rf"sftp://{_ACCOUNT}(:(?P<port>\d+))?/.+", rf"sftp:{_ACCOUNT}:.+")
WRITABLE_DIRECTORY: Final = (
    "On each control host, create a directory for the user steersman, add it to ReadWritePaths= with `systemctl edit "
    "steersman-control`, and restart the member. In a lab, use /var/backups/steersman-lab/NAME"
)


def sftp_server(repository: str) -> tuple[str, str] | None:
    """USER@HOST and the port, if this is a valid SFTP repository."""
    for form in SFTP_FORMS:
        if match := re.fullmatch(form, repository, re.ASCII):
            return f"{match['user']}@{match['host']}", match.groupdict().get("port") or "22"
    return None


class Request(msgspec.Struct, frozen=True):
    """The child's input. `job` is a serialized BackupJob, and `directory` is for its temporary files."""

    action: Action
    job: bytes
    directory: str
    pki_dir: str
    data_dir: str
    grpc_addresses: tuple[str, ...]  # this member first; post hooks need the other members if this member is killed
    rest_address: str
    ca_file: str = ""
    certificate: bytes = b""  # the backup user's client certificate, as PEM
    key: bytes = b""


class Report(msgspec.Struct, frozen=True):
    """The child's current step or, at the end, a serialized BackupJobResult.

    Only a recovery reports warnings and bytes. A report without a step updates `done_bytes` of the current step.
    """

    step: str = ""
    result: bytes | None = None
    is_warning: bool = False
    total_bytes: int = 0
    done_bytes: int = 0
