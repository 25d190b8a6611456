"""Durations in Go's syntax (`500ms`, `1.5s`, `1h30m`), which Kubernetes uses in flags, annotations and objects."""

from __future__ import annotations

import math
import re
from typing import Final

LIMIT_S: Final = 2**63 / 1e9  # Go's longest duration: 292 years
LENGTH_LIMIT: Final = 100  # characters
MINUTE_S, HOUR_S, DAY_S, YEAR_S = 60, 3600, 86400, 365 * 86400

_UNITS_S: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_PART: Final = re.compile(rf"([0-9]{{1,100}}(?:\.[0-9]*)?|\.[0-9]+)({'|'.join(_UNITS_S)})")


def parse_duration(text: str, *, default_unit: str = "", signed: bool = False) -> float:
    """Parse a duration into seconds, as Go's `time.ParseDuration` does.

    Args:
        text: the duration.
        default_unit: the unit of a last number that has none. Without it, only "0" needs no unit.
        signed: whether a negative duration is accepted.

    Raises:
        ValueError: the text is not a duration, or it is longer than 292 years.
    """
    sign, terms = _terms(text, default_unit, signed)
    seconds = sum((float(number) * _UNITS_S[unit] for number, unit in terms), 0.0)
    if seconds > LIMIT_S:
        raise ValueError(f"the duration {text!r} is longer than 292 years")
    return sign * seconds


def parse_nanoseconds(text: str) -> int:
    """Parse a duration exactly. It may be negative, and its length is not checked. Raises ValueError."""
    sign, terms = _terms(text, "", signed=True)
    total = 0
    for number, unit in terms:
        whole, _, fraction = number.partition(".")
        total += int(whole + fraction) * round(_UNITS_S[unit] * 1e9) // 10 ** len(fraction)
    return sign * total


def _terms(text: str, default_unit: str, signed: bool) -> tuple[int, list[tuple[str, str]]]:
    """Split a duration into its sign, and its numbers with their units. Raises ValueError."""
    sign = -1 if signed and text.startswith("-") else 1
    parts = text[1:] if sign < 0 else text.removeprefix("+")
    if parts == "0":
        return 1, []
    if parts[-1:].isdigit():
        parts += default_unit
    if not parts or len(parts) > LENGTH_LIMIT or _PART.sub("", parts):
        raise ValueError(f"{text[:LENGTH_LIMIT]!r} is not a duration: write it like 500ms, 10s, 5m or 1h30m")
    return sign, _PART.findall(parts)


def days_as_hours(text: str) -> str:
    """Rewrite a duration such as `1d12h` in Go's syntax, which lacks days."""
    return re.sub(
        r"^(\d+(?:\.\d+)?)d(?:(\d+)h)?", lambda days: f"{float(days[1]) * 24 + int(days[2] or 0):.12g}h", text
    )


def human_duration(seconds: float) -> str:
    """Format an age as kubectl does: in at most two units, the second one only while it is significant.

    >>> [human_duration(s) for s in (5, 119, 120, 185, 601, 4 * 3600 + 120, 3 * 86400 + 4 * 3600, 800 * 86400)]
    ['5s', '119s', '2m', '3m5s', '10m', '4h2m', '3d4h', '2y70d']
    """
    whole = int(seconds)
    if whole < -1:  # a second of clock skew is tolerated
        return "<invalid>"
    if whole < 2 * MINUTE_S:
        return f"{max(0, whole)}s"
    if whole < 10 * MINUTE_S:
        return _two_units(whole, MINUTE_S, "m", 1, "s")
    if whole < 3 * HOUR_S:
        return f"{whole // MINUTE_S}m"
    if whole < 8 * HOUR_S:
        return _two_units(whole, HOUR_S, "h", MINUTE_S, "m")
    if whole < 2 * DAY_S:
        return f"{whole // HOUR_S}h"
    if whole < 8 * DAY_S:
        return _two_units(whole, DAY_S, "d", HOUR_S, "h")
    if whole < 2 * YEAR_S:
        return f"{whole // DAY_S}d"
    if whole < 8 * YEAR_S:
        return _two_units(whole, YEAR_S, "y", DAY_S, "d")
    return f"{whole // YEAR_S}y"


def human_duration_rounded_up(seconds: float) -> str:
    """Like `human_duration`, for an upper bound.

    >>> [human_duration_rounded_up(s) for s in (4.2, 601, 8 * 3600 + 1)]
    ['5s', '11m', '9h']
    """
    # The smallest unit that `human_duration` shows below each limit.
    for limit_s, unit_s in ((10 * MINUTE_S, 1), (8 * HOUR_S, MINUTE_S), (8 * DAY_S, HOUR_S), (8 * YEAR_S, DAY_S)):
        if seconds < limit_s:
            return human_duration(math.ceil(seconds / unit_s) * unit_s)
    return human_duration(math.ceil(seconds / YEAR_S) * YEAR_S)


def _two_units(seconds: int, large_s: int, large_unit: str, small_s: int, small_unit: str) -> str:
    rest = seconds % large_s // small_s
    return f"{seconds // large_s}{large_unit}" + (f"{rest}{small_unit}" if rest else "")


def go_duration(seconds: float) -> str:
    """A duration as Go prints it: 20ms, 1.5s, 2m40s."""
    seconds = round(seconds, 3)
    if seconds < 1:
        return f"{round(seconds * 1000)}ms"
    if seconds < 60:
        return f"{seconds:.3f}".rstrip("0").rstrip(".") + "s"
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes}m{rest}s"
