"""Stores objects that only a released version would have accepted."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from steersman_control.registry.fielderrors import ErrorList


@contextmanager
def _ignored(errors: ErrorList) -> Iterator[None]:
    first = len(errors.causes)
    yield
    del errors.causes[first:]


@contextmanager
def as_released() -> Iterator[None]:
    """Turn off the stricter validation rules of the servers in this process."""
    with patch.object(ErrorList, "stricter", _ignored):
        yield


def refused_variable(name: str = "POD") -> dict:
    """Return a container's variable that version 0.5.0 accepted, and that Kubernetes refuses."""
    return {"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v2", "fieldPath": "metadata.name"}}}
