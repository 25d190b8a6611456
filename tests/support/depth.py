"""How deep generated tests go: pytest's options `--seed` and `--scale`. The functions also work at import time.

The defaults are what a release needs. `@pytest.mark.sample` leaves a few of the cases to the lower tiers.
"""

from dataclasses import dataclass


@dataclass(slots=True)
class Options:
    seed: int = 0
    scale: float = 1.0


options = Options()  # tests/check/plugin.py fills it in before pytest imports any test


def seed() -> int:
    return options.seed


def scaled(count: int) -> int:
    """Return a number of steps, cases or seconds, multiplied by the scale. It is at least 1."""
    return max(1, round(count * options.scale))


def seeds(count: int) -> range:
    """Return `scaled(count)` consecutive seeds, starting with `seed()`."""
    return range(seed(), seed() + scaled(count))
