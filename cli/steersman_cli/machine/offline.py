"""Tells whether the user has forbidden downloads."""

from __future__ import annotations

import os


def offline() -> bool:
    """Return whether STEERSMAN_OFFLINE is switched on."""
    return os.environ.get("STEERSMAN_OFFLINE", "").lower() not in ("", "0", "false", "no", "off")
