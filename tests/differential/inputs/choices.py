"""Random choices that several areas need."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from tests.differential.engine.documents import Json


def some(rng: Random, probability: float = 0.5, **choices: Sequence[Json]) -> dict[str, Json]:
    """Return each key with this probability, and with one of its values."""
    return {key: rng.choice(values) for key, values in choices.items() if rng.random() < probability}
