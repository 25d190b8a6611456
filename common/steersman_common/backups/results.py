"""Backup code that members and `steer` share: the record of the last backup, live copies, and a schedule's problems."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Final, NamedTuple

from steersman.clock import parse_time
from steersman.v1.cluster_pb2 import BackupScheduleStatus
from steersman_common.text.shell import shell_command

# The ConfigMap in which `steer backup create` records the last complete backup, for the members' metric.
RECORD_NAMESPACE: Final = "kube-system"
RECORD_NAME: Final = "steersman-last-backup"

# Annotations of a claim.
OPT_OUT: Final = "steersman.io/backup"  # "false" leaves its data out
ACCEPT_LIVE: Final = "steersman.io/backup-accept-live"  # "true": the user accepts copies that are not consistent
LIVE_COPY: Final = "steersman.io/backup-live-copy"  # why its last copy is not consistent; a backup sets and removes it
ACCEPT_LIVE_ADVICE: Final = f"If live copies are good enough for a claim, annotate it with {ACCEPT_LIVE}=true"

SCHEDULE_USER: Final = "system:backup-schedule"  # the user that scheduled backups run as
RECOVERY_USER: Final = "system:recovery"  # the user that the leader recovers a node as
PRUNE_GRACE: Final = dt.timedelta(hours=1)  # the lock of a killed restic prevents pruning for 30 minutes


class Problem(NamedTuple):
    """What is wrong with the backups."""

    message: str
    fix: str


def accepts_live_copies(annotations: Mapping[str, str]) -> bool:
    return annotations.get(ACCEPT_LIVE) == "true"


def unaccepted_live_copy(annotations: Mapping[str, str]) -> str:
    """Return why a claim's last copy is not consistent, or "" if it is or the user does not mind."""
    if accepts_live_copies(annotations) or annotations.get(OPT_OUT) == "false":
        return ""
    return annotations.get(LIVE_COPY, "")


def live_copy_problem(namespace: str, claim: str, annotations: Mapping[str, str]) -> Problem | None:
    """Return the problem of a claim whose last copy is live, or None."""
    if not (reason := unaccepted_live_copy(annotations)):
        return None
    command = shell_command("steer annotate pvc {} {}=true", claim, ACCEPT_LIVE, namespace=namespace)
    return Problem(
        f"the last backup of claim {namespace}/{claim} is a live copy and may not be consistent: {reason}",
        f"remove that cause or stop the claim's pods, and back up again. If live copies are good enough, run `{command}`",
    )


def schedule_failure(status: BackupScheduleStatus) -> Problem | None:
    """Return the problem that keeps the schedule from making or pruning backups, or None."""
    retry = f"the next attempt is at {status.next_run}. To try now, run `steer backup schedule run`"
    if status.running_on:
        retry = "another attempt is running, and `steer backup schedule status` shows its progress"
    if status.suspended:
        return Problem(
            "scheduled backups are suspended, because this cluster was restored from a backup or snapshot",
            "run `steer backup schedule set` again, or `steer backup schedule delete` if this is a test copy",
        )
    if status.failures:
        return Problem(f"the last scheduled backup failed {status.last_result.error}", retry)
    since = status.prune_failing_since
    if since and parse_time(status.last_success) - parse_time(since) > PRUNE_GRACE:
        return Problem(f"old backups have not been pruned since {since}: {status.last_result.prune_error}", retry)
    return None


def schedule_problem(status: BackupScheduleStatus, now: dt.datetime) -> Problem | None:
    """Return the problem of a schedule that is failing or overdue, or None."""
    if (failure := schedule_failure(status)) or now <= parse_time(status.overdue_at):
        return failure
    overdue = f"the scheduled backup has been overdue since {status.overdue_at}"
    if status.running_on:
        return Problem(
            f"{overdue}, and is still running on {status.running_on}",
            "`steer backup schedule status` shows its current step",
        )
    return Problem(overdue, "run `steer backup schedule run`, and check that all members run the current version")
