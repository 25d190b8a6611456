"""Scores `steer why` on generated faults, and on healthy applications. `scripts/score-why` runs it."""
