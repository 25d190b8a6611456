"""mkfs.btrfs is repeated only if another volume's unmounting has disturbed it."""

from unittest.mock import Mock

import pytest

from steersman_node.volumes.diskimages import btrfs

DISTURBED = OSError("mkfs.btrfs: ERROR: cannot check mount status of a.img: No such device or address")


def test_it_is_repeated_when_another_loop_device_was_detached(monkeypatch, tmp_path):
    monkeypatch.setattr(btrfs, "run", run := Mock(side_effect=[DISTURBED, ""]))
    btrfs.make(tmp_path / "a.img")
    assert run.call_count == 2


@pytest.mark.parametrize(("error", "attempts"), [(DISTURBED, btrfs.MKFS_ATTEMPTS), (OSError("No space left"), 1)])
def test_a_lasting_failure_is_reported(monkeypatch, tmp_path, error, attempts):
    monkeypatch.setattr(btrfs, "run", run := Mock(side_effect=error))
    with pytest.raises(OSError, match=str(error)):
        btrfs.make(tmp_path / "a.img")
    assert run.call_count == attempts
