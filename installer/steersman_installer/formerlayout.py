"""Serves 0.9.0: its releases keep the servers in the package `steersman_servers`, and its installers expect that of ours.

Without the directory `steersman_servers/installer`, its `steer` would switch to a new release by itself, and skip that
release's checks. Only releases get this package: it is neither in the wheel nor on a checkout's import path.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

LOCK_FILE: Final = Path("steersman_servers/installer/requirements.lock")  # from site-packages
SERVER_MODULES: Final = (
    "steersman_servers",
    "control.main",
    "control.member.member",
    "control.simulation.process",
    "node.main",
    "net.dns.process",
)


def add_to(site: Path, lock_file: Path) -> None:
    """Add what 0.9.0's installers look for to a new release's site-packages."""
    (site / LOCK_FILE).parent.mkdir(parents=True)
    shutil.copy(lock_file, site / LOCK_FILE)
    shutil.copy(Path(__file__).with_name("_former_names.py"), site / "steersman_servers" / "__init__.py")


def is_used_by(release: Path) -> bool:
    """Return whether the release in this directory is one of 0.9.0."""
    return not any(release.glob("lib/*/site-packages/steersman_installer"))
