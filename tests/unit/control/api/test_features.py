"""Features are imported at their first use."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from steersman.errors import ApiError
from steersman_control.api import features


@pytest.fixture
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    name = f"feature_{tmp_path.name}"
    (tmp_path / f"{name}.py").write_text("import threading\nTHREAD = threading.current_thread().name\n")
    monkeypatch.syspath_prepend(tmp_path)
    return name


async def test_a_feature_is_imported_outside_the_event_loop(module: str) -> None:
    await features.load(module)

    assert sys.modules[module].THREAD != "MainThread"


@pytest.mark.parametrize("marker", ["", "deleted"])
async def test_a_feature_is_refused_after_an_upgrade_replaced_the_files(
    module: str, marker: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(features, "MARKER", tmp_path / marker)

    with pytest.raises(ApiError, match="restart the member"):
        await features.load(module)
    assert module not in sys.modules
