"""The switches of kube-system that still have an `off` branch. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from steersman.types import Namespace


def is_on(system: Namespace | None, annotation: str) -> bool:
    """Whether the namespace kube-system is known, and has this switch set to "true"."""
    return system is not None and system.metadata.annotations.get(annotation) == "true"
