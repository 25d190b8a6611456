"""Durations on the command line: Go's format (`10s`, `5m`, `1h30m`), or a number of seconds."""

from __future__ import annotations

import re
from typing import Any, Final

import click

_PATTERN = re.compile(r"(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:\.\d+)?)s?)?")


def seconds_of(text: str) -> float:
    """How many seconds that is.

    Raises:
        click.UsageError: it is not a duration.
    """
    match = _PATTERN.fullmatch(text)
    if not text or match is None:
        raise click.UsageError(f"{text!r} is not a duration such as 10s, 5m or 1h30m")
    hours, minutes, seconds = match.groups()
    return int(hours or 0) * 3600 + int(minutes or 0) * 60 + float(seconds or 0)


class _Duration(click.ParamType):  # type: ignore[type-arg]  # older releases of click know no argument
    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        try:
            return seconds_of(str(value))
        except click.UsageError as error:
            self.fail(error.message, param, ctx)


DURATION: Final = _Duration()
