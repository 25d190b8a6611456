"""Reads a terminated container's termination message, and deletes its old log files."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from steersman.types.core import Container
from steersman_common.kubelet.status import MAX_LOG_LINES, MAX_LOG_MESSAGE
from steersman_node.pods import podlogs
from steersman_node.pods.host import PodHost
from steersman_node.pods.spec import log_file, message_file
from steersman_node.runtime import interface as rt
from steersman_node.runtime.stdio import runs

MAX_MESSAGE = 4_096  # bytes, as the kubelet's
KEPT_LOGS = 2  # instances whose logs are kept: the present one and the one before


def message(host: PodHost, container: Container, key: rt.ContainerKey, ended: rt.Exit) -> str:
    """Return the tail of the termination message file or, with FallbackToLogsOnError, of a failed container's log."""
    text = b""
    with suppress(OSError), message_file(host, key).open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - MAX_MESSAGE))
        text = file.read(MAX_MESSAGE)
    if not text and ended.code != 0 and container.termination_message_policy == "FallbackToLogsOnError":
        text = _log_tail(log_file(host, key))
    # Programs parse this text. With the kubelet, containerd has no message of its own to put before it.
    return text.decode("utf-8", "replace") or ended.message


async def forget_old_logs(host: PodHost, key: rt.ContainerKey, *, keeps_runs: bool) -> None:
    """Delete the logs that are no longer kept once `key` has ended. With `keeps_runs`, only their size is limited."""
    if keeps_runs or key.attempt >= KEPT_LOGS:
        await host.in_thread(_delete_logs, host, key, keeps_runs)


def _delete_logs(host: PodHost, key: rt.ContainerKey, keeps_runs: bool) -> None:
    attempt = key.attempt - KEPT_LOGS
    if keeps_runs:
        runs.prune(log_file(host, key))
    else:
        for path in log_file(host, key).parent.glob(f"{attempt}.log*"):
            path.unlink(missing_ok=True)
    podlogs.remove_dangling_links(host.node.logs_root, key.pod)
    message_file(host, key).with_name(f"{attempt}-termination-log").unlink(missing_ok=True)


def _log_tail(path: Path) -> bytes:
    """Return the last lines of a CRI-format log file, without their timestamps."""
    try:
        with path.open("rb") as file:
            file.seek(0, 2)
            file.seek(max(0, file.tell() - 4 * MAX_LOG_MESSAGE))
            lines = file.read().removesuffix(b"\n").split(b"\n")[-MAX_LOG_LINES:]  # a program's own \r ends no line
    except OSError:
        return b""
    # Each line is "TIME STREAM TAG TEXT". The tag F marks the end of a full line.
    texts = [
        parts[3] + (b"\n" if parts[2] == b"F" else b"") for line in lines if len(parts := line.split(b" ", 3)) == 4
    ]
    return b"".join(texts)[-MAX_LOG_MESSAGE:]
