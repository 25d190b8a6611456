"""Claims that are overwritten together are held from before the first swap until after the last."""

from __future__ import annotations

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_storage.backup import switching
from steersman_storage.backup.claimrestore import VolumeRestorer
from steersman_storage.backup.restore import Restorer
from steersman_storage.backup.sources import Sources
from steersman_storage.volumes.orphaned import VolumeError


@pytest.mark.parametrize(
    ("passing_checks", "was_held", "succeeds", "expected"),
    [
        (3, False, True, ""),
        (5, False, True, "hold hold release release"),
        (5, True, True, "hold hold"),
        (6, False, False, "hold hold swap swap"),
        (6, True, True, "hold hold swap swap release release"),
    ],
)
async def test_claims_are_released_only_without_a_mix(monkeypatch, passing_checks, was_held, succeeds, expected):
    log, places = [], [(Mock(), Mock()) for _ in range(passing_checks)]
    commit = AsyncMock(side_effect=lambda: log.append("swap"))
    set_hold = AsyncMock(
        side_effect=lambda _client, _volume, backup: log.append("hold" if backup else "release") or was_held
    )
    monkeypatch.setattr(VolumeRestorer, "_check", AsyncMock(side_effect=[*places, VolumeError("a pod has started")]))
    monkeypatch.setattr(VolumeRestorer, "_stage", Mock(return_value=nullcontext(commit)))
    monkeypatch.setattr(VolumeRestorer, "_has_own_copy", AsyncMock(return_value=False))
    monkeypatch.setattr(switching, "_set_hold", set_hold)
    volumes = VolumeRestorer(AsyncMock(over=Mock()), Mock(), Mock(), overwrite=True)

    async def step():
        for swap in volumes._swaps.values():
            await swap
        return succeeds

    monkeypatch.setattr(Sources, "of_volume", AsyncMock(return_value=(volumes, Mock())))
    await Restorer(volumes, Mock())._together([("volume", "claim", {"spec": {}})] * 2, [step])
    assert " ".join(log) == expected
