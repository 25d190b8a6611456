"""Real restic with an S3 key that is limited to a prefix, which `restic init` 0.14 cannot use (restic#4085)."""

from __future__ import annotations

import http.server
import io
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from steersman_storage.backup.repository.restic import Restic, ResticError
from tests.support.restic import create_repository


class PrefixOnlyS3(http.server.SimpleHTTPRequestHandler):
    """An S3 server for a key that may use only the prefixes of the bucket `bucket`. Uploads are discarded."""

    def send_head(self):
        url = urlsplit(self.path)
        query = parse_qs(url.query, keep_blank_values=True)
        if url.path.strip("/") != "bucket":
            return super().send_head()
        if "location" in query:
            return self.answer(200, "<LocationConstraint/>")
        if "prefix" not in query:
            return self.answer(403, "<Error><Code>AccessDenied</Code></Error>")
        prefix = query["prefix"][0]
        files = Path(self.directory, "bucket", prefix).glob("*")
        keys = "".join(f"<Contents><Key>{prefix}{file.name}</Key><Size>1</Size></Contents>" for file in files)
        return self.answer(200, f"<ListBucketResult>{keys}</ListBucketResult>")

    def answer(self, status: int, body: str) -> io.BytesIO:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return io.BytesIO(body.encode())

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(200, "")

    def do_DELETE(self) -> None:
        self.answer(204, "")


@pytest.fixture
def limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Restic]:
    (tmp_path / "bucket").mkdir()
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "backup")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "only-a-test")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), partial(PrefixOnlyS3, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever).start()
        yield Restic(f"s3:http://127.0.0.1:{server.server_port}/bucket/team", None, ("--no-cache",))
        server.shutdown()


def test_an_existing_repository_is_used(limited: Restic, tmp_path: Path) -> None:
    create_repository(tmp_path / "bucket/team", "secret")
    assert not limited.ensure_repository()


def test_the_failure_to_create_a_repository_names_the_remedy(limited: Restic) -> None:
    if not limited.run("version").startswith(b"restic 0.14"):
        pytest.skip("newer versions create the repository")
    with pytest.raises(ResticError, match=r"Access Denied.*restic 0.15"):
        limited.ensure_repository()
