"""Slow machines are waited for."""

import pytest

from steersman_lab import patience


@pytest.mark.parametrize(("gauge", "seconds"), [(0.1, 120), (0.5, 120), (1.7, 264), (6.0, 660)])
def test_what_is_slow_gets_more_time(monkeypatch: pytest.MonkeyPatch, gauge: float, seconds: float) -> None:
    monkeypatch.setattr(patience, "noise_gauge", lambda: gauge)
    assert patience.patience(120.0) == seconds
