"""The temporary files of loads and builds stay above the floor of a node's disk."""

from __future__ import annotations

import gzip
import io
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.images.dockerfile.files import Context
from steersman_cli.images.ignore import Patterns
from steersman_common.clusterimages import archives
from steersman_common.nodes import conditionfields
from steersman_common.volumes.room import DiskFloor, DiskFloors, NoRoomError, disk_id
from steersman_storage import floors
from steersman_storage.imageroom import ScratchRoom

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="nodes run only on Linux")

KIB = 1024
NO_ROOM = "not enough free space.*node-1.*set TMPDIR"


@pytest.fixture
def room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ScratchRoom:
    """A disk with 10 KiB above its floor. It is full once the file `filled` exists."""

    def statvfs(_directory: Path) -> Mock:
        free = 0 if (tmp_path / "filled").exists() else 110
        return Mock(f_blocks=1000, f_bavail=free, f_frsize=KIB, f_files=0, f_fsid=1)

    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)
    monkeypatch.setattr("os.statvfs", statvfs)
    monkeypatch.setattr("shutil.disk_usage", lambda _: Mock(free=1 << 30))
    fields = DiskFloors((DiskFloor(disk_id(tmp_path), 100 * KIB, 0),))
    annotations = {conditionfields.ANNOTATION: conditionfields.annotation({fields: ""})}
    return ScratchRoom(lambda: [Node.from_dict({"metadata": {"name": "node-1", "annotations": annotations}})])


@pytest.mark.parametrize("content", [bytes(20 * KIB), gzip.compress(bytes(20 * KIB))], ids=["piped", "compressed"])
def test_an_archive_that_does_not_fit_is_refused(room: ScratchRoom, content: bytes) -> None:
    with pytest.raises(NoRoomError, match=NO_ROOM), archives.opened(io.BytesIO(content), room.check):
        pass


def test_a_plain_archive_file_needs_no_space(room: ScratchRoom, tmp_path: Path) -> None:
    (tmp_path / "filled").write_bytes(bytes(20 * KIB))
    with archives.opened(tmp_path / "filled", room.check):
        pass


def test_a_build_context_that_does_not_fit_is_not_copied(room: ScratchRoom, tmp_path: Path) -> None:
    (tmp_path / "context").mkdir()
    (tmp_path / "context/large").write_bytes(bytes(20 * KIB))
    context = Context(tmp_path / "context", Patterns(()), room.check)
    with pytest.raises(NoRoomError, match=NO_ROOM):
        context.copy(["."], tmp_path / "copy", parents=True, excluded=Patterns(()))
    assert not (tmp_path / "copy/large").exists()


def test_a_builder_that_fills_the_disk_is_stopped(room: ScratchRoom) -> None:
    assert room.run(["sh", "-c", "exit 3"], os.environ, subprocess.DEVNULL) == 3
    with pytest.raises(NoRoomError, match=NO_ROOM):
        room.run(["sh", "-c", 'touch "$TMPDIR/filled"; exec sleep 1000'], os.environ, subprocess.DEVNULL)


@pytest.mark.usefixtures("room")
def test_a_user_who_may_not_list_nodes_leaves_the_default_floor(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(floors, "AGENT_DIRECTORIES", (tmp_path,))
    with pytest.raises(NoRoomError, match="this node"):
        ScratchRoom(Mock(side_effect=ApiError("Forbidden", "no"))).check()
