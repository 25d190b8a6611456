"""Progress of long transfers on standard error: a line for each step and, in a terminal, a bar for the current one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import click

from steersman_cli.framework.interrupt import sigterm_as_ctrl_c

if TYPE_CHECKING:
    from rich.progress import Progress


class TransferProgress:
    """Shows steps, byte counts and warnings."""

    def __init__(self, bar: Progress) -> None:
        self._bar = bar
        self._task = bar.add_task("", total=None)

    def begin(self, step: str, total_bytes: int | None = None) -> None:
        self._bar.console.out(step, highlight=False)
        previous, self._task = self._task, self._bar.add_task("", total=total_bytes)
        self._bar.remove_task(previous)

    def advance(self, count: int) -> None:
        self._bar.advance(self._task, count)

    def warn(self, message: str) -> None:
        self._bar.console.out(f"Warning: {message}", style="yellow", highlight=False)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Hide the bar, which would overwrite a question."""
        if was_shown := self._bar.live.is_started:
            self._bar.stop()
        yield
        if was_shown:
            self._bar.start()


@contextmanager
def transfer_progress() -> Iterator[TransferProgress]:
    """Show progress. Meanwhile SIGTERM acts like Ctrl-C, so that an interrupted transfer cleans up."""
    from rich.console import Console  # noqa: PLC0415 - the light installation lacks it
    from rich.progress import BarColumn, DownloadColumn, Progress, TransferSpeedColumn  # noqa: PLC0415

    console = Console(stderr=True)
    columns = (BarColumn(), DownloadColumn(), TransferSpeedColumn())
    bar = Progress(*columns, console=console, transient=True, redirect_stdout=False)
    try:
        if console.is_terminal:
            bar.start()
        with sigterm_as_ctrl_c():
            yield TransferProgress(bar)
    finally:
        if console.is_terminal:
            bar.stop()


@contextmanager
def on_interrupt(message: str) -> Iterator[None]:
    """Say what state Ctrl-C leaves behind, and what to do. This also works as a decorator of a command."""
    try:
        yield
    except KeyboardInterrupt:
        click.echo(f"\nInterrupted. {message}", err=True)
        raise click.exceptions.Exit(130) from None
