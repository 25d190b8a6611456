"""Validates a schedule before anything is run.

A schedule is data, never a command: it has no flags or environment variables for restic, and no backend that starts a
program of the user's choice.
"""

from __future__ import annotations

import datetime as dt
import os
import re
from pathlib import Path
from typing import Final

from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.job import WRITABLE_DIRECTORY, sftp_server
from steersman_common.backups.retention import NO_COUNT, Retention
from steersman_control import cron

S3_FORM: Final = r"s3:(https?://)?[\w.:\[\]-]+/[^/@][^@]*"
TEMPORARY: Final = ("/tmp", "/var/tmp", "/dev", "/run")  # noqa: S108 - they are refused, not used
MIN_INTERVAL_S: Final = 60
MAX_TIMEOUT_S: Final = 7 * 86400
MAX_BYTES: Final = 256 << 10


def validate(request: pb.SetBackupScheduleRequest, now: dt.datetime) -> None:
    """Validate a schedule. Raises a ValueError that says what to change."""
    schedule = request.schedule
    try:
        times = cron.parse(schedule.cron)
        first = times.after(now)
    except (ValueError, OverflowError) as error:
        raise ValueError(f"invalid schedule: {error}") from None
    if first is None:
        raise ValueError(f"the schedule {schedule.cron!r} matches no date")
    if 0 < times.every < MIN_INTERVAL_S:
        raise ValueError("backups must be at least a minute apart")
    if problem := cron.zone_problem(schedule.time_zone):
        raise ValueError(f"{problem}: give --time-zone a name such as Europe/Berlin")
    if not any(Retention.of(schedule)):
        raise ValueError(NO_COUNT)
    if not 0 < schedule.timeout_seconds <= MAX_TIMEOUT_S:
        raise ValueError(f"--max-duration must be between 1s and {MAX_TIMEOUT_S // 3600}h")
    if not schedule.cluster_name:
        raise ValueError("the schedule needs the cluster's name")
    if request.ByteSize() > MAX_BYTES:
        raise ValueError(f"the credentials are larger than {MAX_BYTES >> 10} KiB: check the files that you named")
    _validate_repository(schedule.repository, request.credentials)


def _validate_repository(repository: str, credentials: pb.BackupCredentials) -> None:
    if not credentials.password:
        raise ValueError(
            "backups are encrypted: give the password with --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD. "
            "Keep a copy of it outside the cluster, because no backup can be read without it"
        )
    if sftp_server(repository):
        if not (credentials.ssh_key and credentials.ssh_known_hosts):
            raise ValueError("an SFTP repository needs --ssh-key and --ssh-known-hosts")
    elif re.fullmatch(S3_FORM, repository):
        if not (credentials.s3_access_key_id and credentials.s3_secret_access_key):
            raise ValueError("an S3 repository needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
    elif repository.startswith("/"):
        path = Path("/", os.path.normpath(repository).lstrip("/"))
        if any(map(path.is_relative_to, TEMPORARY)):
            raise ValueError(f"{repository} is temporary, and is emptied when a member restarts. {WRITABLE_DIRECTORY}")
    else:
        raise ValueError(
            "--repo must be s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH, sftp://USER@HOST:PORT//PATH, or an absolute "
            "path on the control hosts. For other storage, run `steer backup create` from cron"
        )
