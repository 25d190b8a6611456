"""The external inputs of a write: the current time and generated identifiers."""

from __future__ import annotations

import datetime as dt
from functools import lru_cache

import msgspec

from steersman.clock import rfc3339

STRICT, WARN, IGNORE = "Strict", "Warn", "Ignore"  # fieldValidation: how to treat unknown and duplicate fields


class Context(msgspec.Struct, frozen=True):
    """The time and the generated identifiers that a write may use.

    Attributes:
        now: the time of the write.
        uid: the object's metadata.uid, if the write creates it.
        suffix: the random suffix of its name, if metadata.generateName is used.
    """

    now: dt.datetime
    uid: str = ""
    suffix: str = ""

    @property
    def timestamp(self) -> str:
        """`now` as metav1.Time."""
        return _format_time(int(self.now.timestamp()))


@lru_cache(16)
def _format_time(second: int) -> str:
    """Format a Unix time as metav1.Time. Cached, because hundreds of writes fall in the same second."""
    return rfc3339(dt.datetime.fromtimestamp(second, dt.UTC))
