"""Runs `steersman_storage.backup.leaderjobs` as a child process, which spares the member's memory and event loop.

The child reads one `Request` from its standard input, and writes a line for each `Report`. It stops when its input
closes, so it also stops when the member is killed.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import os
import signal
import tempfile
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from steersman._children import module_command
from steersman.clock import SystemClock
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.job import STOP_S, Action, Report, Request
from steersman_common.backups.results import RECOVERY_USER, SCHEDULE_USER
from steersman_common.process.scratch import scratch_directory
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import MASTERS
from steersman_control.config.member import MemberConfig

LINE_LIMIT: Final = 4 << 20


class JobRunner:
    """Runs the jobs of one member."""

    def __init__(self, config: MemberConfig, grpc_addresses: Callable[[], list[str]]) -> None:
        self._grpc_addresses = grpc_addresses
        self._config = config
        self._stopping: set[asyncio.Task[None]] = set()

    async def run(
        self,
        action: Action,
        job: pb.BackupJob,
        timeout_s: float,
        on_report: Callable[[Report], None] = lambda _report: None,
    ) -> pb.BackupJobResult:
        """Run a job. Failures are in the result. Cancelling returns at once, and the child stops in the background."""
        config, step, pipe = self._config, "starting", asyncio.subprocess.PIPE
        if action == "backup" and self._stopping:
            await asyncio.wait(self._stopping)
        pki, certificate, key = PkiFolder(config.pki_dir), b"", b""
        try:
            if action in ("backup", "recover"):  # the other actions only open the repository
                # Issue a user certificate, because a member's requests are not audited, and its streams not forwarded.
                lifetime = dt.timedelta(seconds=timeout_s + STOP_S)
                user = RECOVERY_USER if action == "recover" else SCHEDULE_USER
                credentials = pki.authority(SystemClock()).issue_user(user, [MASTERS], lifetime)
                certificate, key = credentials.certificate, credentials.key
            directory = await asyncio.to_thread(
                tempfile.TemporaryDirectory,
                prefix="steersman-backup-",
                ignore_cleanup_errors=True,
                dir=scratch_directory(),
            )
            child = await asyncio.create_subprocess_exec(
                *module_command("steersman_storage.backup.leaderjobs"),
                stdin=pipe,
                stdout=pipe,
                limit=LINE_LIMIT,
                start_new_session=True,
            )
        except (OSError, ValueError) as error:
            return pb.BackupJobResult(error=f"cannot start the backup process: {error}")
        assert child.stdin is not None
        assert child.stdout is not None
        request = Request(
            action,
            job.SerializeToString(),
            directory.name,
            str(config.pki_dir),
            str(config.data_dir),
            tuple(dict.fromkeys((config.advertised_grpc, *self._grpc_addresses()))),
            config.advertised_rest,
            str(pki.ca_certificate),
            certificate,
            key,
        )
        try:
            child.stdin.write(msgspec.json.encode(request) + b"\n")
            async with asyncio.timeout(timeout_s):
                async for line in child.stdout:
                    report = msgspec.json.decode(line, type=Report)
                    if report.result is not None:
                        await child.wait()
                        return pb.BackupJobResult.FromString(report.result)
                    step = report.step or step
                    on_report(report)
                code = await child.wait()
            ending = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
            return pb.BackupJobResult(error=f"the backup process {ending} while {step}: see the member's log")
        except TimeoutError:
            return pb.BackupJobResult(error=f"timed out after {timeout_s:.0f}s while {step}")
        finally:
            child.stdin.close()
            task = asyncio.create_task(_clean_up(child, directory))
            self._stopping.add(task)
            task.add_done_callback(self._stopping.discard)


async def _clean_up(child: asyncio.subprocess.Process, directory: tempfile.TemporaryDirectory[str]) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(STOP_S):
            await child.wait()
    if child.returncode != 0:
        with suppress(ProcessLookupError, PermissionError):  # macOS refuses to signal a group of zombies
            os.killpg(child.pid, signal.SIGKILL)  # also kills leftover restic and ssh processes
    await asyncio.to_thread(directory.cleanup)
