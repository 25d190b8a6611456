"""Reads /proc to learn which process uses a resource. Without root, other users' open files are not visible."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from steersman_node.checks.system import read_text


def directories() -> list[Path]:
    return [path for path in Path("/proc").iterdir() if path.name.isdigit()]


def open_files(process: Path) -> list[str]:
    """What the process's file descriptors refer to, such as "socket:[1234]"."""
    targets = []
    with suppress(OSError), os.scandir(process / "fd") as descriptors:
        for descriptor in descriptors:
            with suppress(OSError):  # closed in the meantime
                targets.append(os.readlink(descriptor.path))  # noqa: PTH115 - thousands of calls, and these are no paths
    return targets


def arguments(process: Path) -> list[str]:
    return read_text(process / "cmdline").split("\0")[:-1]
