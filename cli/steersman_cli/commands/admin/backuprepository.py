"""The argument and the flags with which commands name a backup and its repository."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from steersman_cli.framework.options import option_group
from steersman_cli.framework.output import format_option
from steersman_cli.framework.progress import TransferProgress, transfer_progress
from steersman_common.process import memory
from steersman_storage.backup import catalog, room
from steersman_storage.backup.restic import BackupError, Restic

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
