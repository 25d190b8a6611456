"""The argument and the flags with which commands name a backup and its repository.

A command that only reads backups uses `read_repository`, whose default is the repository of the cluster's schedule. A
command that adds, deletes or overwrites data uses `open_repository`, which has no default.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import format_option
from steersman_cli.framework.progress import TransferProgress, transfer_progress
from steersman_cli.framework.session import Session
from steersman_common.backups.job import sftp_server
from steersman_common.process import memory
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.repository import room
from steersman_storage.backup.repository.restic import NAME_REPOSITORY, PROBE_TIMEOUT_S, BackupError, Restic

SCHEDULE_TIMEOUT_S: Final = 15.0  # a cluster without a leader does not answer

backup_argument = click.argument("backup_id", metavar="[BACKUP]", default=catalog.LATEST)


# The flags that `open_repository` takes, and --output.
repository_options = option_group(
    click.option(
        "--repo",
        envvar="RESTIC_REPOSITORY",
        default="",
        help="Directory, sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET.  [env: RESTIC_REPOSITORY]",
    ),
    click.option(
        "--password-file",
        type=click.Path(path_type=Path, exists=True, dir_okay=False),
        help="File with the repository's password.  [env: RESTIC_PASSWORD_FILE]",
    ),
    click.option(
        "--restic-flag",
        "restic_flags",
        multiple=True,
        metavar="FLAG",
        help="Flag for restic, such as --restic-flag=--limit-upload=10000; repeatable.",
    ),
    format_option,
)


@contextmanager
def open_repository(
    repo: str, password_file: Path | None, restic_flags: tuple[str, ...]
) -> Iterator[tuple[Restic, TransferProgress]]:
    """The repository and a progress display. Errors in the block become the command's error message."""
    memory.reuse_large_blocks()
    try:
        with transfer_progress() as progress:
            yield room.guarded_without_cluster(Restic(repo, password_file, restic_flags, progress.warn)), progress
    except BackupError as error:
        raise click.ClickException(str(error)) from None


@contextmanager
def read_repository(
    session: Session, repo: str, password_file: Path | None, restic_flags: tuple[str, ...]
) -> Iterator[tuple[Restic, TransferProgress]]:
    """Like `open_repository`. Without `repo`, this takes the schedule's address, but never its password or credentials."""
    status = None if repo else _schedule(session)
    address = repo if status is None else status.schedule.repository
    with open_repository(address, password_file, restic_flags) as (restic, progress):
        if status is not None:
            progress.begin(f"using the backup schedule's repository, {restic.display_name}")
            _check_same_repository(restic, status.repository_id)
        yield restic, progress


def _schedule(session: Session) -> pb.BackupScheduleStatus:
    """Return the cluster's schedule. Raises ClickException, which asks for --repo."""

    async def read(client: AsyncClient) -> pb.BackupScheduleStatus:
        request = pb.BackupScheduleRequest()
        async with asyncio.timeout(SCHEDULE_TIMEOUT_S):
            status: pb.BackupScheduleStatus = await client.transport.unary("Cluster", "GetBackupSchedule", request)
        return status

    try:
        status = session.run(read)
    except TimeoutError:
        reason = "The cluster does not answer, so the repository of its backup schedule is unknown"
    except (ApiError, ConfigError, OSError) as error:
        if isinstance(error, ApiError) and error.reason == "NotFound":
            reason = "The cluster has no backup schedule"
        else:
            reason = f"The cluster's backup schedule cannot be read: {error}"
    else:
        # For other kinds of address, restic runs programs on this machine. Only the user may choose those.
        address = status.schedule.repository
        if address.startswith(("/", "s3:")) or sftp_server(address):
            return status
        reason = "The cluster's backup schedule has another kind of repository"
    raise click.ClickException(f"{NAME_REPOSITORY}. {reason}")


def _check_same_repository(restic: Restic, repository_id: str) -> None:
    """Raise BackupError unless the schedule's address leads to its repository from this machine too."""
    if restic.directory is not None and not os.access(restic.directory / "config", os.R_OK):
        raise BackupError(
            f"{restic.directory} is a directory on the control hosts, and you cannot read a repository at that path on "
            "this machine. Run the command with sudo on a control host, or mount the directory and name it with --repo"
        )
    if json.loads(restic.read_config(PROBE_TIMEOUT_S))["id"] != repository_id:
        raise BackupError(
            f"on this machine, {restic.display_name} is another repository than the one that the schedule writes to. Run "
            "the command on a control host, or name the repository with --repo"
        )
