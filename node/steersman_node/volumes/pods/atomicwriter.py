"""Updates the files of ConfigMap, Secret and similar volumes atomically, like the kubelet's atomic writer.

The files are written to a new directory, and a rename switches the symbolic link `..data` to it. Readers therefore
always see one complete version. File modes are set explicitly, so the agent's umask has no effect.
"""

from __future__ import annotations

import os
import shutil
import stat
from pathlib import Path

from steersman_common import strictpath
from steersman_common.kubelet.payload import File, Payload
from steersman_node.volumes.interface import make_directory

DATA, DATA_NEW = "..data", "..data_tmp"


def write_payload(directory: Path, files: Payload, version: str, group: int | None = None) -> bool:
    """Atomically replace a directory's content with `files`, as the `version` "data-N". Return whether it changed."""
    wanted = {path: (file.content, _mode(file, group)) for path, file in files.items()}
    is_outdated = _current_files(directory) != wanted
    if is_outdated:
        _switch_to(directory, files, version, group)
    # A crash may have interrupted the previous call here.
    publish(directory)
    current = (directory / DATA).readlink().name
    for name in _names(directory):
        if name.startswith(f"{DATA}-") and name != current:
            shutil.rmtree(directory / name, ignore_errors=True)
    return is_outdated


def _switch_to(directory: Path, files: Payload, version: str, group: int | None) -> None:
    """Write a new version, and point `..data` at it."""
    data = directory / f"..{version}"
    if strictpath.exists(data):  # left by a crash
        shutil.rmtree(data, ignore_errors=True)
    make_directory(data, directory)
    for relative, file in files.items():
        path = data / relative
        if "/" in relative:
            make_directory(path.parent, directory)
        path.write_bytes(file.content)
        path.chmod(_mode(file, group))
        if group is not None or file.user is not None:
            os.chown(path, -1 if file.user is None else file.user, -1 if group is None else group)
    if group is not None:
        for path in (data, *filter(strictpath.is_dir, data.rglob("*"))):
            os.chown(path, -1, group)
            path.chmod(0o755 | stat.S_ISGID)
    link = directory / DATA_NEW
    link.unlink(missing_ok=True)
    link.symlink_to(data.name)
    link.rename(directory / DATA)


def remove_payload(directory: Path) -> None:
    """Delete all that `write_payload` and `mountpoints` have put into a directory."""
    for entry in list(directory.iterdir()):
        if strictpath.is_dir(entry) and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()


def publish(directory: Path, below: Path = Path()) -> None:
    """Link the files of the current version into a volume's root, and remove the links of deleted files.

    An entry that is not a link is a mount point or its parent (`mountpoints`), and stays. Such a directory gets links
    of its own. Such a file gets a copy of the content, which is the only update that is not atomic.
    """
    place = directory / below
    current = directory / DATA / below
    names = set(_names(current)) if strictpath.is_dir(current) else set()
    for name in _names(place):
        if not below.parts and name.startswith(".."):
            continue
        entry = place / name
        if entry.is_symlink():
            if name not in names:
                entry.unlink()
        elif strictpath.is_dir(entry):
            publish(directory, below / name)
        else:
            _copy_in_place(current / name, entry)
        names.discard(name)
    target = Path(*[".."] * len(below.parts), DATA, below)
    for name in names:
        (place / name).symlink_to(f"{target}/{name}")


def _names(directory: Path) -> list[str]:
    return os.listdir(directory)  # noqa: PTH208 - `iterdir` parses a path for each entry


def _copy_in_place(source: Path, target: Path) -> None:
    """Update a file that is a mount point. Replacing it would unmount what a container has mounted there."""
    if not strictpath.is_file(source):
        target.write_bytes(b"")
        return
    _copy_permissions(source, target)
    if target.read_bytes() != (content := source.read_bytes()):
        target.write_bytes(content)


def copy_out(directory: Path, relative: str, target: Path) -> None:
    """Replace `target` with a copy of a file or directory of the current version. A missing one gives an empty directory."""
    if strictpath.is_dir(target):
        shutil.rmtree(target)
    target.unlink(missing_ok=True)
    source = directory / DATA / relative
    if not strictpath.exists(source):
        target.mkdir()
        _copy_permissions(directory, target)
        return
    for path in (source, *source.rglob("*")):
        copy = target / path.relative_to(source)
        if strictpath.is_dir(path):
            copy.mkdir()
        else:
            shutil.copyfile(path, copy)
        _copy_permissions(path, copy)


def _copy_permissions(source: Path, target: Path) -> None:
    status = source.stat()
    os.chown(target, status.st_uid, status.st_gid)
    target.chmod(stat.S_IMODE(status.st_mode))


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
        if strictpath.is_file(path)
    }
