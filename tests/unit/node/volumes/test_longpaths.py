"""An archive with ordinary paths passes through unchanged."""

import io
import random
import tarfile
from pathlib import Path

import pytest

from steersman_node.volumes.files.longpaths import LongPaths


def archive_with(sizes: list[int], records: dict[str, str]) -> bytes:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for number, size in enumerate(sizes):
            entry = tarfile.TarInfo("./" + "d" * (60 * number))
            entry.size = size
            entry.pax_headers = records
            tar.addfile(entry, io.BytesIO(random.Random(number).randbytes(size)))
    return output.getvalue()


@pytest.mark.parametrize("chunk_bytes", [1, 511, 512, 513, 4096, 100_000])
def test_chunks_of_any_size_give_the_same_archive(tmp_path: Path, chunk_bytes: int) -> None:
    sizes = [0, 1, 512, 5000, 0]
    archive = archive_with(sizes, {})
    output = io.BytesIO()
    headers: list[bytes] = []
    paths = LongPaths(tmp_path, output.write, lambda header, _: headers.append(header))
    for start in range(0, len(archive), chunk_bytes):
        paths.write(archive[start : start + chunk_bytes])
    paths.finish()
    assert output.getvalue() == archive
    assert [tarfile.TarInfo.frombuf(header, "utf-8", "strict").size for header in headers if any(header)] == sizes


@pytest.mark.parametrize("length", [100, 512, 1024, 1500])
def test_an_archive_that_ends_in_an_entry_is_refused(tmp_path: Path, length: int) -> None:
    paths = LongPaths(tmp_path, io.BytesIO().write, lambda *_: None)
    paths.write(archive_with([5000], {})[:length])
    with pytest.raises(OSError, match="truncated"):
        paths.finish()


def test_a_negative_size_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="negative size"):
        LongPaths(tmp_path, io.BytesIO().write, lambda *_: None).write(archive_with([0], {"size": "-1024"}))
