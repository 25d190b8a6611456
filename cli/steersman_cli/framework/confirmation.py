"""Asks the user before a command makes a change that is hard to take back."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress

import click

from steersman_cli.framework.options import F


def yes_option(text: str = "Do not ask for confirmation.") -> Callable[[F], F]:
    return click.option("-y", "--yes", is_flag=True, help=text)


def has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def ask(question: str, flags: str = "--yes", *, piped: bool = False, default: bool = False) -> bool:
    """Return the user's answer. If nobody can answer, fail and name the `flags` that replace the question.

    `piped` accepts an answer from a pipe, for commands that were released that way. `default` is the meaning of Enter,
    and must be False if data could be lost.
    """
    if has_terminal():
        return click.confirm(question, default, err=True)
    if piped:
        with suppress(click.Abort):  # the input has ended
            return click.confirm(question, default, err=True)
    click.echo("" if piped else question, err=True)
    raise click.ClickException(f"nothing was changed: confirm in a terminal, or pass {flags}")


def confirm(question: str, *, yes: bool, piped: bool = False, default: bool = False) -> None:
    """End the command with an error unless the user passed `--yes`, or agrees."""
    if not (yes or ask(question, piped=piped, default=default)):
        raise click.ClickException("nothing was changed")
