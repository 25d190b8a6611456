from __future__ import annotations

import pathlib

import pytest

from lab import cluster
from lab.topology import LabError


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
