"""Slows down fsync in one process. Python imports this file when its directory is on PYTHONPATH.

Before each sync, the delay in seconds is read from the file $SLOW_DISK.
"""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any

_sync = os.fdatasync


def _slow_sync(file: Any) -> None:
    try:
        seconds = float(Path(os.environ["SLOW_DISK"]).read_text(encoding="ascii"))
    except (OSError, KeyError, ValueError):  # the file is being written just now, or was removed
        seconds = 0.0
    time.sleep(seconds)
    _sync(file)


os.fdatasync = _slow_sync  # type: ignore[assignment]
