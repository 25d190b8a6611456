"""Durations on the command line: Go's format (`10s`, `5m`, `1h30m`), or a number of seconds."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman_common.durations import parse_duration


def seconds_of(text: str) -> float:
    """Parse a duration into seconds. Raises click.UsageError."""
    try:
        return parse_duration(text, default_unit="s")
    except ValueError as error:
        raise click.UsageError(str(error)) from None


class _Duration(click.ParamType):  # type: ignore[type-arg]  # not generic in older releases of click
    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        try:
            return seconds_of(str(value))
        except click.UsageError as error:
            self.fail(error.message, param, ctx)


DURATION: Final = _Duration()
