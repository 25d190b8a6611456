"""The logs of a container's earlier runs, which lie beside the current one as ATTEMPT.log. Everything here blocks."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman_node.runtime.stdio.logs import MAX_FILE_BYTES, MAX_FILES, loss_marker, rotated

MAX_BYTES: Final = MAX_FILES * MAX_FILE_BYTES  # of all runs that have ended: as much as one run may have
MIN_RUN_BYTES: Final = 64 << 10  # the least that a run counts for, which bounds the files that a reader opens


def before(path: Path) -> list[Path]:
    """Return the logs of the runs before a log's own, oldest first. Of an expired one, only a marker may be left."""
    prefixes = {file.name.partition(".")[0] for file in path.parent.glob("*.log*")}
    attempts = sorted(int(prefix) for prefix in prefixes if prefix.isdecimal())
    return [path.with_name(f"{attempt}.log") for attempt in attempts if attempt < int(path.stem)]


def prune(path: Path) -> None:
    """Delete the oldest files of earlier runs, until they fit into MAX_BYTES with those of a run that has ended."""
    logs = [*before(path), path]
    total_bytes = 0
    for log in reversed(logs):
        for number in range(MAX_FILES):
            file = rotated(log, number)
            with suppress(FileNotFoundError):
                total_bytes += max(file.stat().st_size, MIN_RUN_BYTES)
                if total_bytes > MAX_BYTES and log != path:
                    with suppress(OSError):  # on a full disk, the space matters more
                        loss_marker(logs[0], "expired").touch(0o640)
                    file.unlink()
