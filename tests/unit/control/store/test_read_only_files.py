"""Recovery reads a data directory through a view that cannot change it."""

from contextlib import closing

import pytest

from steersman_control.store.recovery import ReadOnlyFiles


def test_repairs_do_not_reach_the_disk(tmp_path):
    (tmp_path / "log").write_bytes(b"entries")
    view = ReadOnlyFiles(tmp_path)
    for name in ("log", "new"):
        with closing(view.open(name)) as file:
            file.write(0, b"x")
            file.truncate(1)
    with pytest.raises(OSError, match="read-only"):
        view.rename("log", "old")
    view.remove("log")
    assert view.names() == []
    assert {str(path): path.read_bytes() for path in tmp_path.iterdir()} == {view.describe("log"): b"entries"}
