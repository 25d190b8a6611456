"""`backup schedule`: let the cluster make, verify and prune its own backups."""

from __future__ import annotations

import asyncio
import math
import os
import sys
from pathlib import Path
from typing import Final

import click
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from steersman import config as configuration
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.texts import read_text
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin.backupretention import retention_of, retention_options
from steersman_cli.framework.output import (
    DATA_FORMATS,
    format_option,
    print_data,
    print_outcome,
    print_rows,
    print_warnings,
)
from steersman_cli.framework.progress import on_interrupt
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.backups.results import schedule_problem
from steersman_common.backups.retention import Retention

CALL_TIMEOUT_S: Final = 180.0  # long enough for the leader, and then the other members, to open the repository
POLL_S: Final = 0.5
MAX_NUMBER: Final = 2**32 - 1
FILE: Final = click.Path(path_type=Path, exists=True, dir_okay=False)

_wait_option = click.option("--wait/--no-wait", default=True, show_default=True, help="Wait for the backup to finish.")


@click.group()
def schedule() -> None:
    """Let the cluster make, verify and prune its own backups.

    The leader runs the backups, so every control host needs restic and access to the repository.

    \b
    Examples:
      steer backup schedule set @daily --keep 14 --repo s3:https://s3.example.com/backups
      steer backup schedule status
    """


@schedule.command("set")
@click.argument("cron")
@retention_options
@click.option(
    "--repo",
    envvar="RESTIC_REPOSITORY",
    required=True,
    help="Directory on the control hosts, sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET.  [env: RESTIC_REPOSITORY]",
)
@click.option(
    "--password-file",
    type=FILE,
    envvar="RESTIC_PASSWORD_FILE",
    help="File with the repository's password.  [env: RESTIC_PASSWORD_FILE]",
)
@click.option(
    "--time-zone",
    default="UTC",
    show_default=True,
    help="Time zone of CRON and of the days to keep, such as Europe/Berlin.",
)
@click.option("--ssh-key", type=FILE, help="For SFTP: a private key without a passphrase.")
@click.option("--ssh-known-hosts", type=FILE, help="For SFTP: a known_hosts file with the server's key.")
@click.option("--cacert", type=FILE, help="For S3: the CA certificate of the server, if it is not a public CA.")
@duration_option(
    "--max-freeze",
    default="5m",
    text="Longest time that a volume's writes may wait while it is copied; 0 for no limit.",
)
@duration_option("--max-duration", default="12h", text="Stop a backup that takes longer.")
@_wait_option
@format_option
@click.pass_obj
def set_(
    session: Session,
    /,
    *,
    cron: str,
    keep: int | None,
    keep_daily: int | None,
    keep_weekly: int | None,
    keep_monthly: int | None,
    repo: str,
    password_file: Path | None,
    time_zone: str,
    ssh_key: Path | None,
    ssh_known_hosts: Path | None,
    cacert: Path | None,
    max_freeze: float,
    max_duration: float,
    wait: bool,
    output: str,
) -> None:
    """Create or replace the schedule, and make its first backup. CRON has the format of a CronJob's schedule.

    The cluster stores the password and the credentials. For S3, they are read from AWS_ACCESS_KEY_ID,
    AWS_SECRET_ACCESS_KEY and AWS_DEFAULT_REGION. Keep a copy of the password outside the cluster.

    Exit code 1: the schedule was refused, or its first backup failed.

    \b
    Examples:
      steer backup schedule set "17 3 * * *" --keep 14 --repo s3:https://s3.example.com/backups
      steer backup schedule set @hourly --keep 48 --repo /mnt/backups --password-file ~/backup-password
      steer backup schedule set @daily --keep-daily 7 --keep-weekly 4 --keep-monthly 12 --repo /mnt/backups
    """
    if session.explicit_namespace:
        raise click.UsageError("a backup always covers the whole cluster: leave out --namespace")
    retention = retention_of(keep, keep_daily, keep_weekly, keep_monthly)
    if not all(0 <= number <= MAX_NUMBER for number in (retention.last, max_freeze, max_duration)):
        raise click.UsageError("--keep, --max-freeze or --max-duration is negative or too large")
    credentials = pb.BackupCredentials(
        password=_read(password_file).strip() if password_file else os.environ.get("RESTIC_PASSWORD", ""),
        ca_pem=_read(cacert).encode(),
        ssh_key=_read(ssh_key).encode(),
        ssh_known_hosts=_read(ssh_known_hosts).encode(),
    )
    if repo.startswith("s3:"):
        if os.environ.get("AWS_SESSION_TOKEN"):
            raise click.UsageError("AWS_SESSION_TOKEN is set, so these credentials expire: use a permanent access key")
        credentials.s3_access_key_id = os.environ.get("AWS_ACCESS_KEY_ID", "")
        credentials.s3_secret_access_key = os.environ.get("AWS_SECRET_ACCESS_KEY", "")
        credentials.s3_region = os.environ.get("AWS_DEFAULT_REGION", "")
    settings = pb.BackupSchedule(
        cron=cron,
        time_zone=time_zone,
        repository=repo,
        cluster_name=configuration.load(session.config, session.cluster).name,
        max_freeze_seconds=math.ceil(max_freeze),
        timeout_seconds=math.ceil(max_duration),
    )
    if retention.has_periods:
        settings.retention.CopyFrom(pb.BackupRetention(**retention._asdict()))
    else:
        settings.keep = retention.last
    session.timeout = max(session.timeout, CALL_TIMEOUT_S)
    click.echo("checking the repository from every member", err=True)
    request = pb.SetBackupScheduleRequest(schedule=settings, credentials=credentials)
    started = session.run(lambda client: _call(client, "SetBackupSchedule", request))
    print_warnings(started.warnings)
    click.echo("the schedule is set, and its first backup is starting", err=True)
    _follow(session, started, output, wait=wait)


@schedule.command("status")
@format_option
@click.pass_obj
def status_(session: Session, /, output: str) -> None:
    """Show the schedule and the result of its last backup.

    Exit code 1: there is no schedule, or it is failing, overdue or suspended.

    \b
    Examples:
      steer backup schedule status
    """
    status = session.run(lambda client: _call(client, "GetBackupSchedule"))
    print_warnings(status.last_result.warnings)
    _print(status, output)
    _exit_on_problem(status)


@schedule.command()
@_wait_option
@format_option
@click.pass_obj
def run(session: Session, /, wait: bool, output: str) -> None:
    """Make a scheduled backup now, unless one is running. It counts towards the backups to keep.

    \b
    Examples:
      steer backup schedule run
    """
    started = session.run(lambda client: _call(client, "RunBackupSchedule"))
    if started.running_on:
        print_warnings([f"a backup has been running since {started.updated}, so no new backup is started"])
    _follow(session, started, output, wait=wait)


@schedule.command()
@format_option
@click.pass_obj
def delete(session: Session, /, output: str) -> None:
    """Delete the schedule and its credentials, and stop a running backup. Existing backups stay.

    \b
    Examples:
      steer backup schedule delete
    """
    repository = session.run(lambda client: _call(client, "DeleteBackupSchedule")).schedule.repository
    text = f"backup schedule deleted. Its backups stay in {repository}"
    print_outcome(output, {"deleted": True, "repository": repository}, text)


def _read(path: Path | None) -> str:
    try:
        return read_text(path) if path else ""
    except (OSError, ValueError) as error:
        raise click.ClickException(f"cannot read {path}: {error}") from None


async def _call(client: AsyncClient, method: str, request: Message | None = None) -> pb.BackupScheduleStatus:
    status: pb.BackupScheduleStatus = await client.transport.unary(
        "Cluster", method, request or pb.BackupScheduleRequest(), timeout=CALL_TIMEOUT_S
    )
    return status


@on_interrupt("The backup continues in the cluster. `steer backup schedule status` shows its result.")
def _follow(session: Session, started: pb.BackupScheduleStatus, output: str, *, wait: bool) -> None:
    async def until_finished(client: AsyncClient) -> pb.BackupScheduleStatus:
        step = ""
        while (status := await _call(client, "GetBackupSchedule")).runs == started.runs and not status.suspended:
            if status.step not in ("", step):
                click.echo(step := status.step, err=True)
            await asyncio.sleep(POLL_S)
        return status

    if not wait:
        _print(started, output)
        return
    finished = session.run(until_finished)
    print_warnings(warning for warning in finished.last_result.warnings if warning not in started.warnings)
    _print(finished, output)
    _exit_on_problem(finished)
    if finished.last_result.prune_error:
        sys.exit(1)


def _print(status: pb.BackupScheduleStatus, output: str) -> None:
    if error := status.last_result.prune_error:
        print_warnings([f"old backups were not pruned, and the next backup will try again: {error}"])
    if output in DATA_FORMATS:
        print_data(output, MessageToDict(status))
        return
    running = f"running on {status.running_on} since {status.updated}: {status.step or 'starting'}"
    print_rows(
        [
            ("Schedule:", f"{status.schedule.cron} ({status.schedule.time_zone})"),
            ("Repository:", status.schedule.repository),
            ("Keep:", str(Retention.of(status.schedule))),
            (
                "Last backup:",
                f"{status.last_backup}, its new data verified at {status.last_success}"
                if status.last_backup
                else "none",
            ),
            ("Next backup:", running if status.running_on else status.next_run or "suspended"),
        ]
    )


def _exit_on_problem(status: pb.BackupScheduleStatus) -> None:
    if problem := schedule_problem(status, SystemClock().now()):
        raise click.ClickException(f"{problem.message}\nFix: {problem.fix}")
