"""Durations (`90s`, `1h30m`, `3d`) and sizes (`512Mi`, `10G`) on the command line."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import click

from steersman import quantity
from steersman_cli.framework.options import F
from steersman_common.text.durations import days_as_hours, parse_duration


class _Amount(click.ParamType):  # type: ignore[type-arg]  # not generic in older releases of click
    """A number with a unit, which `parse` reads. `plain` is tried first, and reads a number without a unit."""

    def __init__(self, name: str, parse: Callable[[str], float], plain: Callable[[str], Any] | None = None) -> None:
        self.name, self._parse, self._plain = name, parse, plain or parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if param is not None and value == param.default == "":
            return None
        with suppress(ValueError, click.BadParameter):
            return self._plain(str(value))
        try:
            return self._parse(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


def _seconds(text: str) -> float:
    return parse_duration(days_as_hours(text), default_unit="s")


def _whole_seconds(text: str) -> int:
    return math.ceil(_seconds(text))  # never rounds to 0, which often has a special meaning


def _bytes(text: str) -> int:
    with suppress(ValueError):
        if quantity.parse(text) >= 1 and not text.endswith("m"):  # 512m would be half a byte
            return quantity.units(text)
    raise ValueError(f"{text!r} is not a size: write it like 512Mi or 10Gi")


DURATION: Final = _Amount("duration", _seconds)
WHOLE_SECONDS: Final = _Amount("duration", _whole_seconds)
GRACE_PERIOD: Final = _Amount("duration", _whole_seconds, int)  # also takes kubectl's -1
FLOAT_SECONDS: Final = _Amount(
    "duration", _seconds, click.FloatRange(0)
)  # for flags that were released with 1e3 and inf
BYTES: Final = _Amount("size", _bytes, int)
MEBIBYTES: Final = _Amount("size", lambda text: math.ceil(_bytes(text) / 2**20), int)


def duration_option(*names: str, default: str | float | None = None, text: str) -> Callable[[F], F]:
    """Add an option that takes a duration, and passes it on in seconds."""
    return click.option(*names, type=DURATION, default=default, show_default=bool(default), help=text)


optional_timeout = duration_option(
    "--timeout", default=0.0, text="How long to wait before giving up, such as 90s or 5m. 0 means no limit."
)
