"""Helpers for the tests that read an object as a model or a view, and write it back."""

from __future__ import annotations

from typing import Any

from steersman.models import Model


def read_every_field(value: Any) -> None:
    """Convert all fields of a model, which otherwise happens only on access."""
    if isinstance(value, Model) and value:
        read_every_field([getattr(value, name) for name in value._fields])
    elif isinstance(value, list | dict):
        for item in value.values() if isinstance(value, dict) else value:
            read_every_field(item)
