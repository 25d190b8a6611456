"""The switches of kube-system that still have an `off` branch. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from steersman.types import Namespace

STRICT_COMPOSE: Final = "steersman.io/strict-compose"


def is_on(system: Namespace | None, annotation: str) -> bool:
    """Whether the namespace kube-system is known, and has this switch set to "true"."""
    return system is not None and system.metadata.annotations.get(annotation) == "true"
