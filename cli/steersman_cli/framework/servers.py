"""Access to the servers' code, which the client-only installation lacks."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import Any

import click


def require_servers(command: str) -> Any:
    """Return the module `steersman_servers`, or fail with the way to install it."""
    if find_spec("steersman_servers") is None:
        raise click.ClickException(
            f"`{command}` needs the full installation or the light one, but only the client is installed: run "
            "`pip install .` or `pip install ./light` in a clone of the repository"
        )
    return import_module("steersman_servers")


def needs_full_installation(command: str) -> click.ClickException:
    """Return the error for a command that neither the client nor the light installation has."""
    return click.ClickException(
        f"`{command}` needs the full installation: run `pip install .` in a clone of the repository"
    )
