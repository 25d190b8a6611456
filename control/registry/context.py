"""The external inputs of a write: the current time and generated identifiers."""

from __future__ import annotations

import datetime as dt
from functools import lru_cache

import msgspec

from steersman.clock import rfc3339

STRICT, WARN, IGNORE = "Strict", "Warn", "Ignore"  # fieldValidation: what an unknown or duplicate field leads to


class Context(msgspec.Struct, frozen=True):
    """The time and the generated identifiers that a write may use.

    Attributes:
    now: the time that the write carries.
    uid: metadata.uid of the object, should it be created.
    suffix: the random end of its name, should metadata.generateName be used.
    """

    now: dt.datetime
    uid: str = ""
    suffix: str = ""

    @property
    def timestamp(self) -> str:
        """`now` as metav1.Time."""
        return _written(int(self.now.timestamp()))


@lru_cache(16)
def _written(second: int) -> str:
    """A second since 1970 as metav1.Time: hundreds of writes share one."""
    return rfc3339(dt.datetime.fromtimestamp(second, dt.UTC))
