"""The marker `sample(count)`, which leaves most cases of a parametrized test to the suite `slow`."""

from __future__ import annotations

from collections.abc import Sequence

import pytest


def mark_unsampled(cases: Sequence[pytest.Item]) -> None:
    """Mark the cases of one test as slow, except for a sample that starts with the first case and is evenly spaced."""
    candidates = [case for case in cases if not case.get_closest_marker("slow")]
    marker = candidates[0].get_closest_marker("sample") if candidates else None
    if marker is None:
        return
    (count,) = marker.args
    sampled = {index * len(candidates) // count for index in range(count)}
    for index, case in enumerate(candidates):
        if index not in sampled:
            case.add_marker(pytest.mark.slow)
