"""Writes and reads the tar archives that are held in memory: `cluster.tar`, and the index of a volume."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping


def archive_of(files: Mapping[str, bytes]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o600
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def files_in(archive: bytes) -> dict[str, bytes]:
    """Raises tarfile.TarError."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        files = {entry.name: file.read() for entry in tar if (file := tar.extractfile(entry))}
    if not archive.endswith(bytes(2 * tarfile.BLOCKSIZE)):  # tarfile accepts an archive that ends between two files
        raise tarfile.ReadError("unexpected end of data")
    return files
