"""Claims that are overwritten together are held from before the first swap until after the last."""

from __future__ import annotations

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_storage.backup.restoring import switching
from steersman_storage.backup.restoring.claimrestore import ClaimRestorer
from steersman_storage.backup.restoring.restore import Restorer
from steersman_storage.backup.restoring.restoreexecutor import Executor
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.restoring.sources import Sources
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
    log = []
    checks = [*(Mock() for _ in range(passing_checks)), VolumeError("a pod has started")]
    commit = AsyncMock(side_effect=lambda: log.append("swap"))
    set_hold = AsyncMock(
        side_effect=lambda _client, _volume, backup: log.append("hold" if backup else "release") or was_held
    )
    monkeypatch.setattr(ClaimRestorer, "_volume", AsyncMock())
    monkeypatch.setattr(ClaimRestorer, "_check_unused", AsyncMock())
    monkeypatch.setattr(ClaimRestorer, "_locate", AsyncMock(side_effect=checks))
    monkeypatch.setattr(ClaimRestorer, "_take_current_data_along", AsyncMock())
    monkeypatch.setattr(ClaimRestorer, "_plan", AsyncMock(side_effect=lambda *_: Mock()))
    monkeypatch.setattr(Executor, "_unpacked", Mock(return_value=nullcontext(commit)))
    monkeypatch.setattr(switching, "_set_hold", set_hold)
    restorer = Restorer(AsyncMock(over=Mock()), Mock(), Mock(), Mock(), RestoreOptions(overwrite=True))

    async def step():
        await restorer._claims.executor.swapped()
        return succeeds

    monkeypatch.setattr(Sources, "of_volume", AsyncMock(return_value=Mock()))
    await restorer._together([("volume", "claim", {"spec": {}})] * 2, [step])
    assert " ".join(log) == expected
