"""The agent's view of a PersistentVolume."""

from __future__ import annotations

from typing import Any

from msgspec import field

from steersman.types import storage


class PersistentVolume(storage.PersistentVolume, frozen=True):
    """A volume whose spec stays a document, because each volume plug-in reads its own source from it."""

    spec: dict[str, Any] = field(default_factory=dict)  # type: ignore[assignment]
