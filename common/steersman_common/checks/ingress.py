"""The findings of `steer ingress check`."""

from __future__ import annotations

from typing import Final, NamedTuple

from steersman.types import KubeObject

BROKEN: Final = "broken"  # requests fail
IGNORED: Final = "ignored"  # a setting has no effect
DIFFERENT: Final = "different"  # a detail changes


class Difference(NamedTuple):
    """One finding. `obj` is None if it concerns all Ingresses, and `key` is its annotation, setting or path."""

    obj: KubeObject | None
    severity: str
    key: str
    message: str
