"""Whether an installed release runs on the host's Python, or on the copy that `steersman_installer.interpreter` has saved."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman_common.checks.findings import Finding, error, ok, warning

CHECK: Final = "python"
HOST_LINKS, SAVED_COPY = "host-python", "saved-python"  # directories of a release
REINSTALL: Final = "install a release for the host's current Python: see docs/operating/maintenance.md#python"


def removed_files(release: Path) -> list[Path]:
    """Return the parts of the release's Python that the host no longer has."""
    return sorted(link.readlink() for link in (release / HOST_LINKS).glob("*") if not link.exists())


def check(release: Path) -> list[Finding]:
    python = release / "bin" / "python3"
    if python.is_symlink():
        if not python.exists():
            return [error(CHECK, f"the servers cannot start, because {python.readlink()} was removed", REINSTALL)]
        message = f"the servers will stop working if a distribution upgrade removes {python.resolve()}"
        return [warning(CHECK, message, "run `steer cluster upgrade` first, which saves a copy")]
    if removed := removed_files(release):
        message = f"{removed[0]} was removed, so the servers use a saved copy of Python that gets no security updates"
        return [warning(CHECK, message, REINSTALL)]
    return [ok(CHECK, f"the servers use {(release / HOST_LINKS / 'python3').resolve()}, and have a saved copy of it")]
