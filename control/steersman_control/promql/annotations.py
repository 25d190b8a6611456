"""An autoscaler's annotation `query.steersman.io/NAME` defines its metric NAME."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

PREFIX: Final = "query.steersman.io/"


def queries_in(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return an autoscaler's queries by the names of their metrics."""
    return {key.removeprefix(PREFIX): query for key, query in annotations.items() if key.startswith(PREFIX)}
