"""Sample data in each version of the storage formats, recorded by `scripts/record-stored-data`."""

from __future__ import annotations

import tarfile
from pathlib import Path

FOLDER = Path(__file__).parent / "stored"


def _by_number(name: str) -> dict[int, Path]:
    return {int(path.name.removeprefix(name).split(".")[0]): path for path in FOLDER.glob(f"{name}*.tar.xz")}


FORMATS = _by_number("format-")  # the data directories of a member (control.raft.format) and an agent
ETCD_FORMATS = _by_number("etcd-format-")  # control.store.etcd.layout


def unpack(archive: Path, folder: Path) -> Path:
    """Extract a sample into `folder`, and return that directory."""
    with tarfile.open(archive) as packed:
        for file in packed:
            path, content = folder / file.name, packed.extractfile(file)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.read() if content else b"")
    return folder
