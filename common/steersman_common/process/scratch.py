"""Where large temporary files go. /tmp is in memory on Debian 13 and many other systems."""

from __future__ import annotations

import os
import tempfile
from typing import Final

ON_DISK: Final = "/var/tmp"  # noqa: S108 - only passed to `tempfile`


def scratch_directory() -> str:
    """Return the `dir` for `tempfile`'s functions. TMPDIR overrides it."""
    return ON_DISK if not os.environ.get("TMPDIR") and os.access(ON_DISK, os.W_OK) else tempfile.gettempdir()
