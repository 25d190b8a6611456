"""Reports the steps of a set-up, with the time since it began."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import click

from steersman.clock import SystemClock

Progress = Callable[[str], None]  # called with the step that was just done


def timed() -> Progress:
    """Reports progress on standard error."""
    clock = SystemClock()
    begin = clock.monotonic()

    def progress(text: str) -> None:
        with suppress(OSError):  # a host must finish or revert its upgrade even if the SSH connection is lost
            click.echo(f"{clock.monotonic() - begin:6.2f} s  {text}", err=True)

    return progress
