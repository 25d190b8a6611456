"""Code that keeps data never takes a file that it cannot read for a missing one."""

import ast
import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common import strictpath
from steersman_control.member import joining
from steersman_control.store import encryption
from steersman_installer import hostfacts
from tests.unit.source.modules import modules

KEEP_DATA = (
    "steersman_node.volumes.",
    "steersman_control.ca.",
    "steersman_control.member.",
    "steersman_control.store.",
)


def test_no_module_that_keeps_data_uses_path_exists():
    found = [
        f"{module}:{node.lineno}"
        for module, tree in modules(".exists")
        if module.startswith(KEEP_DATA)
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "exists" and not node.args
    ]
    assert not found, "use steersman_common.strictpath"


@pytest.mark.parametrize("ask", [strictpath.exists, strictpath.is_dir, strictpath.is_file])
def test_only_absence_is_an_answer(ask, tmp_path, monkeypatch):
    (tmp_path / "file").touch()
    assert not ask(tmp_path / "missing")
    assert not ask(tmp_path / "file" / "below")
    assert ask(tmp_path / "file") is (ask is not strictpath.is_dir)
    assert ask(tmp_path) is (ask is not strictpath.is_file)

    def fail(*_arguments, **_options):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", fail)
        with pytest.raises(OSError, match="Input/output"):
            ask(tmp_path / "file")


def test_a_directory_that_cannot_be_listed_is_not_empty(tmp_path, monkeypatch):
    raft = tmp_path / "control" / "raft"
    assert not joining.has_log(raft.parent)
    raft.mkdir(parents=True)
    (raft / "snapshot-1").touch()
    assert list(strictpath.walk(tmp_path)) == [raft.parent, raft, raft / "snapshot-1"]
    assert joining.has_log(raft.parent)
    assert hostfacts.has_log(tmp_path)

    monkeypatch.setattr(Path, "iterdir", Mock(side_effect=OSError(errno.EIO, os.strerror(errno.EIO))))
    for ask in (joining.has_log, hostfacts.has_log, lambda path: list(strictpath.walk(path))):
        with pytest.raises(OSError, match="Input/output"):
            ask(tmp_path)


def test_a_data_directory_may_be_a_disk_of_its_own(tmp_path, monkeypatch):
    (tmp_path / "lost+found").mkdir()
    (tmp_path / "log").write_bytes(encryption.MAGIC + b"a" * encryption.ID_LENGTH)
    iterdir = Path.iterdir

    def as_member(path):
        if path.name == "lost+found":
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return iterdir(path)

    monkeypatch.setattr(Path, "iterdir", as_member)
    key = "a" * encryption.ID_LENGTH
    assert encryption.key_ids_on_disk(tmp_path, [key], "backups") == {key}
