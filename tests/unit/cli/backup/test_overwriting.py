"""The volumes of a namespace are swapped together."""

from __future__ import annotations

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_cli.backup.claims import VolumeRestorer
from steersman_cli.volumes.recovery import VolumeError


@pytest.mark.parametrize(("passing_checks", "swaps"), [(3, 0), (4, 2)])
async def test_a_failure_swaps_all_volumes_or_none(
    monkeypatch: pytest.MonkeyPatch, passing_checks: int, swaps: int
) -> None:
    commit, places = AsyncMock(), [(Mock(), Mock()) for _ in range(passing_checks)]
    monkeypatch.setattr(VolumeRestorer, "_check", AsyncMock(side_effect=[*places, VolumeError("a pod has started")]))
    monkeypatch.setattr(VolumeRestorer, "_stage", Mock(return_value=nullcontext(commit)))
    with pytest.raises(VolumeError):
        async with VolumeRestorer(Mock(), Mock(), Mock(), overwrite=True).prepared([(Mock(), {})] * 2):
            raise VolumeError("the command fails at its first claim")
    assert commit.await_count == swaps
