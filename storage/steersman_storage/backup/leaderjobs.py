"""The process that the leader starts for a scheduled backup, or for the recovery of a node.

It checks the repository, or makes a backup, verifies it and prunes older backups. It also recovers dead nodes
(`noderecovery`).

It has the member's user and restrictions, and calls the API as `steer backup create` does. Only setting a schedule
creates a repository, so a disk that is not mounted is an error and never gets replaced by an empty directory.

A backup has failed if its verification (`rotation`) does, and nothing is pruned then. Pruning deletes only this cluster's
scheduled backups. If pruning fails, the backup still counts, and the next one prunes.

When a schedule is set, every member runs the check of the repository. The cluster stores the password and the
credentials for these jobs, and no command shows them. A running backup stops for a recovery, and starts again
afterwards. In a restored cluster the schedule is suspended, so that a test copy never writes to the original's
repository.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock, parse_time
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.v1 import cluster_pb2 as pb
from steersman_common import strictpath
from steersman_common.backups.job import STOP_S, WRITABLE_DIRECTORY, Report, Request, sftp_server
from steersman_common.backups.results import ACCEPT_LIVE_ADVICE, OPT_OUT
from steersman_common.backups.retention import Retention
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.process import memory
from steersman_storage.backup.contents import catalog, livecopies
from steersman_storage.backup.noderecovery.job import StepReporter, recover
from steersman_storage.backup.pruning import pruning
from steersman_storage.backup.repository import ownership, room, sftp
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.saving.create import Creator
from steersman_storage.backup.saving.volumesaving import Mode
from steersman_storage.backup.verifying import rotation, verification
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.transfer import Progress

NICENESS: Final = 5
OOM_SCORE: Final = 500  # the kernel kills a backup before a member
RECORDS: Final = "restic-runs"  # in the data directory, because the member has no other that outlives it
MAX_MESSAGES: Final = 10  # the most warnings or failures that the stored status lists
SHARED_DIRECTORY: Final = (
    "Any member may make the backup, so every control host must have the same file system mounted there. Otherwise use "
    "S3 or SFTP"
)


class Reporter:
    """Sends progress to the member, and collects warnings."""

    def __init__(self) -> None:
        self.warnings: list[str] = []
        self._step = ""

    def begin(self, step: str, total_bytes: int | None = None) -> None:  # noqa: ARG002
        self._step = step
        _send(Report(step))

    def advance(self, count: int) -> None:
        pass

    def warn(self, message: str) -> None:
        if "retrying" not in message:  # restic's retries would crowd out the other warnings
            self.warnings.append(message)
        _send(Report(f"{self._step} ({message})"))  # if the job times out, its last step shows the reason


def main() -> None:
    request = msgspec.json.decode(sys.stdin.buffer.readline(), type=Request)
    # The process may have inherited an ignored SIGINT from the member.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    memory.reuse_large_blocks()
    threading.Thread(target=_stop_when_input_closes, daemon=True).start()
    with suppress(OSError):
        os.nice(NICENESS)
        Path("/proc/self/oom_score_adj").write_text(str(OOM_SCORE))
    job, result, reporter = pb.BackupJob.FromString(request.job), pb.BackupJobResult(), Reporter()
    try:
        if request.action == "recover":
            result.recovery.CopyFrom(asyncio.run(_recover(request, job)))
        else:
            reporter.begin("opening the repository")
            restic = _restic(job, request, reporter)
            result.repository_id = _open_repository(request, job.status, restic, reporter)
            if request.action == "backup":
                _back_up(request, job, restic, reporter, result)
    except (ApiError, BackupError, VolumeError, OSError, ValueError) as error:
        result.error = str(error)
    except KeyboardInterrupt:
        result.error = "the backup process was told to stop"
    finally:
        sftp.close(Path(request.directory))
        shutil.rmtree(request.directory, ignore_errors=True)  # the member cannot clean up if it was killed
    result.warnings.extend(_limited(reporter.warnings))
    _send(Report(result=result.SerializeToString()))


def _send(report: Report) -> None:
    with suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), msgspec.json.encode(report) + b"\n")


def _stop_when_input_closes() -> None:
    os.read(sys.stdin.fileno(), 1)
    os.killpg(os.getpid(), signal.SIGINT)  # as Ctrl-C does: post hooks run, and restic removes its lock
    time.sleep(STOP_S)
    os.killpg(os.getpid(), signal.SIGKILL)


def _private_file(path: Path, content: bytes) -> Path:
    path.touch(mode=0o600)
    path.write_bytes(content)
    return path


def _restic(job: pb.BackupJob, request: Request, reporter: Progress) -> Restic:
    """Prepare restic's environment and files."""
    directory = Path(request.directory)
    credentials, repository = job.credentials, job.status.schedule.repository
    server = sftp_server(repository)
    for program, package in {"restic": "restic", **({"ssh": "openssh-client"} if server else {})}.items():
        if shutil.which(program) is None:
            raise BackupError(f"{program} is not installed: run `sudo apt install {package}` on every control host")
    for name in [name for name in os.environ if name.startswith(("RESTIC_", "AWS_", "SSH_"))]:
        del os.environ[name]
    os.environ.update(
        TMPDIR=str(directory),
        TZ=job.status.schedule.time_zone,  # restic records it, so `steer backup prune` sees the same days
        RESTIC_CACHE_DIR=str(directory / "cache"),
        RESTIC_PASSWORD=credentials.password,
        AWS_ACCESS_KEY_ID=credentials.s3_access_key_id,
        AWS_SECRET_ACCESS_KEY=credentials.s3_secret_access_key,
        AWS_DEFAULT_REGION=credentials.s3_region,
    )
    flags = [f"--cacert={_private_file(directory / 's3-ca.pem', credentials.ca_pem)}"] if credentials.ca_pem else []
    server_files = None
    if server:
        account, port = server
        key = _private_file(directory / "ssh-key", credentials.ssh_key)
        known_hosts = _private_file(directory / "known-hosts", credentials.ssh_known_hosts)
        ssh_config = _private_file(directory / "ssh-config", sftp.configuration(directory, key, known_hosts))
        if not sftp.can_share(directory):
            reporter.warn(
                f"each step logs in to {account} again, because the path {directory} is too long: shorten TMPDIR"
            )
        flags.append(f"--option=sftp.command=ssh -F {ssh_config} -p {port} {account} -s sftp")
        server_files = sftp.files_of(repository, ssh_config, account, port)
    records = Path(request.data_dir, RECORDS)
    restic = Restic(
        repository, None, flags, reporter.warn, scope=job.status.tag, records=records, server_files=server_files
    )
    return room.guarded_without_cluster(restic)


def _open_repository(request: Request, status: pb.BackupScheduleStatus, restic: Restic, reporter: Reporter) -> str:
    """Returns the repository's ID. Raises BackupError if it is not the repository that the schedule was set with."""
    is_directory = restic.repository.startswith("/")
    if is_directory:
        _check_directory(request, Path(restic.repository), reporter)
    if request.action == "init":
        restic.ensure_repository()
    repository_id: str = json.loads(restic.run("cat", "config", "--no-lock"))["id"]
    if request.action != "init" and repository_id != status.repository_id:
        raise BackupError(
            f"{restic.repository} holds another repository than the schedule's. If you replaced it, run `steer backup "
            f"schedule set` again{f'. {SHARED_DIRECTORY}' if is_directory else ''}"
        )
    return repository_id


def _check_directory(request: Request, path: Path, reporter: Reporter) -> None:
    if any(
        path.resolve().is_relative_to(Path(member_dir).resolve()) for member_dir in (request.data_dir, request.pki_dir)
    ):
        raise BackupError(f"{path} belongs to the member, and is deleted together with it. {WRITABLE_DIRECTORY}")
    try:
        if request.action == "init":
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
        elif not strictpath.exists(path / "config"):
            raise BackupError(f"the repository is missing from {path}. {SHARED_DIRECTORY}")
        tempfile.TemporaryFile(dir=path).close()
    except OSError as error:
        raise BackupError(f"the member cannot write to {path}: {error.strerror}. {WRITABLE_DIRECTORY}") from None
    if file := next(ownership.unreadable(path), None):
        raise BackupError(
            f"the member cannot read {file}. If another user is writing to the repository, wait until that has finished. "
            f"Otherwise run `sudo chown -R {os.getuid()} {shlex.quote(str(path))}`"
        )
    if path.stat().st_dev == Path(request.data_dir).stat().st_dev:
        reporter.warnings.append(f"{path} is on the same disk as the member's data, and would be lost with it")


def _back_up(
    request: Request, job: pb.BackupJob, restic: Restic, reporter: Reporter, result: pb.BackupJobResult
) -> None:
    """Create and verify a backup. Prune old backups only if the new backup is readable."""
    status = job.status
    manifest, creator = asyncio.run(_create(request, status, restic, reporter))
    restic = creator.restic  # with the limits of `room`
    result.backup = manifest.id
    reporter.warnings += [f"{entry.what} is not in the backup: {entry.reason}" for entry in manifest.skipped]
    verified = rotation.verify(
        restic,
        manifest.id,
        SystemClock().now(),
        parse_time(job.following_run),
        reporter,
        has_passed_check=creator.has_passed_check,
    )
    if verified.problems:
        raise BackupError(f"backup {manifest.id} failed its verification: {verification.describe(verified)}")
    reporter.begin("pruning old backups")
    try:
        pruning.prune(
            restic,
            Retention.of(status.schedule),
            SystemClock().now(),
            dry_run=False,
            current={},
            is_verified=True,
            zone=ZoneInfo(status.schedule.time_zone),
        )
    except BackupError as error:
        result.prune_error = str(error)
    if defects := livecopies.defects(manifest):
        advice = f"To leave out a claim, annotate it with {OPT_OUT}=false" if manifest.failed else ACCEPT_LIVE_ADVICE
        raise BackupError(f"backup {manifest.id} is partial: {_format_omissions(defects)}. {advice}")


def _cluster(request: Request, name: str) -> ClusterConfig:
    directory = Path(request.directory)
    return ClusterConfig(
        name=name,
        members=request.grpc_addresses,
        ca=Path(request.ca_file),
        certificate=_private_file(directory / "client.crt", request.certificate),
        key=_private_file(directory / "client.key", request.key),
        server=f"https://{request.rest_address}",
    )


async def _recover(request: Request, job: pb.BackupJob) -> pb.NodeRecoveryPlan:
    cluster, reporter = _cluster(request, job.status.schedule.cluster_name), StepReporter(_send)
    async with AsyncClient(GrpcTransport.from_config(cluster), lossless=False) as client:
        return await recover(client, job, lambda: _restic(job, request, reporter), reporter)


async def _create(
    request: Request, status: pb.BackupScheduleStatus, restic: Restic, reporter: Reporter
) -> tuple[catalog.Manifest, Creator]:
    schedule = status.schedule
    cluster = _cluster(request, schedule.cluster_name)
    async with AsyncClient(GrpcTransport.from_config(cluster), lossless=False) as client:
        with ClusterRegistry.of(cluster) as registry:
            creator = Creator(
                client,
                registry,
                restic,
                cluster.name,
                reporter,
                schedule.max_freeze_seconds,
                hook_budget_s=schedule.timeout_seconds / 4,
                is_scheduled=True,
                mode=Mode.INCREMENTAL,
            )
            manifest, _ = await creator.run()
    return manifest, creator


def _limited(messages: Sequence[str]) -> list[str]:
    omitted = len(messages) - MAX_MESSAGES
    return [*messages[:MAX_MESSAGES], *([f"and {omitted} more"] if omitted > 0 else [])]


def _format_omissions(omissions: Sequence[catalog.Omission]) -> str:
    return "; ".join(_limited([f"{entry.what}: {entry.reason}" for entry in omissions]))


if __name__ == "__main__":
    main()
