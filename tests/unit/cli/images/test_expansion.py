"""Image archives that expand to far more than their size are refused."""

from __future__ import annotations

import gzip
import io
import json
from pathlib import Path

import pytest

from steersman_common.clusterimages import archives
from steersman_common.images import expansion


def test_decompression_stops_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(expansion, "ALWAYS_ALLOWED", 2 << 20)
    with (
        pytest.raises(ValueError, match="expand to more than"),
        archives.opened(io.BytesIO(gzip.compress(bytes(8 << 20)))),
    ):
        pass


def test_indexes_that_name_each_other_many_times_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def entry(level: int) -> dict[str, str]:
        return {"digest": f"sha256:{level:064}", "mediaType": "application/vnd.oci.image.index.v1+json"}

    monkeypatch.setattr(archives, "_DOCUMENTS_LIMIT", 8 << 20)
    blobs = tmp_path / "blobs" / "sha256"
    blobs.mkdir(parents=True)
    for level in range(12):
        (blobs / f"{level:064}").write_text(json.dumps({"manifests": [entry(level + 1)] * 9}))
    (tmp_path / "index.json").write_text(json.dumps({"manifests": [entry(0)]}))
    with archives.opened(tmp_path) as archive, pytest.raises(archives.ArchiveError, match="too many manifests"):
        archive.images()
