"""Access to the servers' code, which the client-only installation lacks."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path

import click

from steersman_common.text.shell import shell_command


def require_servers(command: str) -> None:
    """Fail with the way to install the control plane, if it is missing."""
    if find_spec("steersman_control") is None:
        remedy = _repair_advice() or "run `pip install .` or `pip install ./light` in a clone of the repository"
        raise click.ClickException(
            f"`{command}` needs the full installation or the light one, but only the client is installed: {remedy}"
        )


def needs_full_installation(command: str) -> click.ClickException:
    """Return the error for a command that neither the client nor the light installation has."""
    remedy = _repair_advice() or "run `pip install .` in a clone of the repository"
    return click.ClickException(f"`{command}` needs the full installation: {remedy}")


def _repair_advice() -> str:
    """Return what to do if scripts/setup has made this environment, which then once had the full installation."""
    environment = Path(sys.prefix)
    setup = environment.parent / "scripts" / "setup"
    if not (environment / ".stamp").exists() or not setup.exists():
        return ""
    return (
        f"pip has replaced the full one in {environment}. To restore it, run `{shell_command('{} --base', str(setup))}`"
    )
