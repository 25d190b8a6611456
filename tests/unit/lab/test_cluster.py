from __future__ import annotations

import pathlib
from unittest.mock import Mock

import pytest

from steersman_lab import cluster
from steersman_lab.topology import LabError


def test_who_asks_for_a_lab_that_is_not_up_hears_how_to_name_the_one_that_is(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "STATE_ROOT", tmp_path)
    with pytest.raises(LabError, match="create one with `steer lab up`"):
        cluster.load("lab")
    (tmp_path / "blue").mkdir()
    (tmp_path / "blue" / "lab.json").write_text("{}")
    with pytest.raises(LabError, match="labs: blue; select one with `--name blue`"):
        cluster.load("lab")


@pytest.mark.parametrize("interrupted", ["shutil.rmtree", "steersman_lab.contexts.remove"])
def test_a_half_deleted_lab_is_still_listed_but_cannot_be_resumed(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, interrupted: str
) -> None:
    """Without its name in the list, `lab down` would choose another lab, and `cluster delete` would find none."""
    monkeypatch.setattr(cluster, "STATE_ROOT", tmp_path)
    monkeypatch.setattr("steersman_lab.topology.STATE_ROOT", tmp_path)
    monkeypatch.setattr(cluster, "check_root", lambda: None)
    monkeypatch.setattr(cluster, "release", lambda _: None)
    monkeypatch.setattr("steersman_lab.contexts.remove", lambda *_: None)
    directory = tmp_path / "half-deleted"
    (directory / "hosts").mkdir(parents=True)
    (directory / "lab.json").touch()
    (directory / "secrets.json").touch()

    with monkeypatch.context() as patch:
        patch.setattr(interrupted, Mock(side_effect=KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            cluster.down(directory.name, lambda _: None)
    assert cluster.names() == [directory.name]
    assert not cluster.is_complete(directory.name)

    assert cluster.down(directory.name, lambda _: None)
    assert not directory.exists()
