"""A real restic repository."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_cli.backup.restic import PASSWORD_VARIABLES, Restic
from tests.support.restic import create_repository


@pytest.fixture
def restic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Restic:
    for variable in PASSWORD_VARIABLES:
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setenv("RESTIC_HOST", "laptop")  # restic 0.17 filters snapshots by it
    create_repository(tmp_path / "repository", "secret")
    return Restic(str(tmp_path / "repository"), None, ("--no-cache",), records=tmp_path / "records")
