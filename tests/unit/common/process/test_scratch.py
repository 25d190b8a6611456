"""Large temporary files stay out of /tmp."""

import gzip
import io
from pathlib import Path

import pytest

from steersman_common.images.packing import unpacked


@pytest.mark.parametrize("is_set", [False, True])
def test_an_archive_is_unpacked_on_disk_unless_tmpdir_is_set(monkeypatch, tmp_path, is_set):
    monkeypatch.setenv("TMPDIR", str(tmp_path) * is_set)
    monkeypatch.setattr("tempfile.tempdir", None)
    with unpacked(io.BytesIO(gzip.compress(b"layer"))) as file:
        assert Path(f"/proc/self/fd/{file.fileno()}").readlink().parent == (tmp_path if is_set else Path("/var/tmp"))
