"""Keeps a container port's number in the name of a Service's port, whose target is a name: see `_targetports`. Pure."""

from __future__ import annotations

from typing import Final

from steersman.document import Document

BEFORE_NUMBER: Final = "-to-"


def number_of(port: Document) -> int | None:
    """Return the container port behind a Service's port, or None if a user has made it target a name."""
    if isinstance(port["targetPort"], int):
        return port["targetPort"]
    _, separator, number = port.get("name", "").rpartition(BEFORE_NUMBER)
    return int(number) if separator and number.isdecimal() else None
