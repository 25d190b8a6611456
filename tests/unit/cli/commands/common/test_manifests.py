"""What `-f` reads."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import click
import pytest

from steersman_cli.framework.manifests import read_manifests


@pytest.fixture
def site(tmp_path: Path) -> Iterator[str]:
    """A web server with one manifest and a file that is not one."""
    (tmp_path / "web.yaml").write_text("{apiVersion: v1, kind: Service, metadata: {name: web}}")
    (tmp_path / "logo.yaml").write_bytes(b"\x89PNG")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(tmp_path))) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_manifest_may_be_a_url(site: str) -> None:
    (found,) = read_manifests([f"{site}/web.yaml"])
    assert (found.name, found.source) == ("web", f"{site}/web.yaml")


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/none.yaml", r'unable to read URL "http://.*/none.yaml", server reported 404 .*, status code=404'),
        ("/logo.yaml", "error parsing http://.*/logo.yaml: it is not UTF-8 text"),
        ("0/far.yaml", 'unable to read URL "http://.*0/far.yaml": .'),  # no such port
        ("/a b", 'unable to read URL "http://.*/a b": .'),
    ],
)
def test_a_url_that_cannot_be_read_is_reported(site: str, path: str, message: str) -> None:
    with pytest.raises(click.ClickException, match=message):
        read_manifests([f"{site}{path}"])


@pytest.mark.parametrize("field", ["metadata: web", "metadata: {name: web, labels: [web]}"])
def test_metadata_that_is_not_a_mapping_is_reported(tmp_path: Path, field: str) -> None:
    path = tmp_path / "web.yaml"
    path.write_text(f"apiVersion: v1\nkind: Service\n{field}\n")
    with pytest.raises(click.ClickException, match=r"web\.yaml: metadata.* of this Service must be a mapping"):
        read_manifests([str(path)])


def test_a_manifest_may_be_what_powershell_wrote(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "web.yaml"
    path.write_text("apiVersion: v1\r\nkind: Service\r\nkind: Service\r\nmetadata: {name: web}\r\n", encoding="utf-16")
    (found,) = read_manifests([str(path)])
    assert found.name == "web"
    assert "line 3: duplicate key 'kind'" in capsys.readouterr().err
