"""Updates the files of ConfigMap, Secret and similar volumes atomically, like the kubelet's atomic writer.

The files are written to a new directory, and a rename switches the symbolic link `..data` to it. Readers therefore
always see one complete version. File modes are set explicitly, so the agent's umask has no effect.
"""

from __future__ import annotations

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path

from node.volumes.interface import make_directory
from steersman_common.kubelet.payload import File, Payload

DATA, DATA_NEW = "..data", "..data_tmp"


def write_payload(directory: Path, files: Payload, version: str, group: int | None = None) -> bool:
    """Atomically replace a directory's content with `files`, named `version`. Return False if it was already current."""
    if _current_files(directory) == {path: (file.content, _mode(file, group)) for path, file in files.items()}:
        return False
    data = directory / f"..{version}"
    shutil.rmtree(data, ignore_errors=True)
    for relative, file in files.items():
        path = data / relative
        make_directory(path.parent, data.parent)
        path.write_bytes(file.content)
        path.chmod(_mode(file, group))
        if group is not None or file.user is not None:
            os.chown(path, -1 if file.user is None else file.user, -1 if group is None else group)
    make_directory(data, data.parent)
    old = str((directory / DATA).readlink()) if (directory / DATA).is_symlink() else ""
    with suppress(FileNotFoundError):
        (directory / DATA_NEW).unlink()
    (directory / DATA_NEW).symlink_to(data.name)
    (directory / DATA_NEW).rename(directory / DATA)
    top = {relative.split("/", 1)[0] for relative in files}
    for name in top:
        link = directory / name
        if not link.is_symlink():
            # This directory was created for a subPath whose key was missing. A container that mounted it keeps its
            # mount.
            if link.is_dir():
                shutil.rmtree(link)
            link.symlink_to(f"{DATA}/{name}")
    for entry in directory.iterdir():
        if entry.is_symlink() and not entry.name.startswith("..") and entry.name not in top:
            entry.unlink()
    if old and old != data.name:
        shutil.rmtree(directory / old, ignore_errors=True)
    return True


def _mode(file: File, group: int | None) -> int:
    return file.mode | 0o440 if group is not None else file.mode


def _current_files(directory: Path) -> dict[str, tuple[bytes, int]] | None:
    data = directory / DATA
    if not data.is_symlink():
        return None
    root = data.resolve()
    return {
        str(path.relative_to(root)): (path.read_bytes(), stat.S_IMODE(path.stat().st_mode))
        for path in root.rglob("*")
        if path.is_file()
    }
