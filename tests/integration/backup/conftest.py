"""A real restic repository, and a node's volumes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_node.volumes.transfer import changes
from steersman_storage.backup.repository.restic import PASSWORD_VARIABLES, Restic
from tests.integration.backup.layered import RECENT_S
from tests.integration.volumes.conftest import remove_disks
from tests.integration.volumes.transfers import TransferHost
from tests.support.restic import create_repository


@pytest.fixture
def restic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Restic:
    for variable in PASSWORD_VARIABLES:
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setenv("RESTIC_HOST", "laptop")  # restic 0.17 filters snapshots by it
    create_repository(tmp_path / "repository", "secret")
    return Restic(str(tmp_path / "repository"), None, ("--no-cache",), records=tmp_path / "records")


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TransferHost]:
    """A node whose volumes are in the temporary directory."""
    monkeypatch.setattr(changes, "RECENT_S", RECENT_S)
    yield TransferHost(tmp_path)
    remove_disks(tmp_path)
