"""Finding Helm, and downloading it from a stand-in for the project's server."""

import hashlib
import shutil

import pytest

from steersman_cli.packages import program
from steersman_cli.packages.charts import ChartError
from tests.integration.packages.conftest import serve


@pytest.fixture(autouse=True)
def only_helm_3(tmp_path, monkeypatch):
    (tmp_path / "helm").write_text("#!/bin/sh\necho v3.19.0+g5a0d4fe\n")
    (tmp_path / "helm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("STEERSMAN_HELM", raising=False)
    monkeypatch.setattr(program, "SETUP_PATH", tmp_path / "absent")
    with serve(tmp_path) as url:
        monkeypatch.setattr(program, "DOWNLOAD_URL", url)
        yield


def test_helm_3_is_not_used(monkeypatch):
    assert program.find() is None
    with pytest.raises(ChartError, match=r"Helm 4 or newer, which .*/helm is not.*STEERSMAN_OFFLINE"):
        program.download()
    monkeypatch.setenv("STEERSMAN_HELM", "helm")
    with pytest.raises(ChartError, match="STEERSMAN_HELM=helm is not"):
        program.find()


@pytest.mark.parametrize(("platform", "archive_format"), [("linux-arm64", "gztar"), ("windows-amd64", "zip")])
def test_a_download_is_kept_only_if_its_checksum_matches(platform, archive_format, tmp_path, monkeypatch):
    monkeypatch.delenv("STEERSMAN_OFFLINE")
    monkeypatch.setattr(program, "platform_name", lambda: platform)
    with pytest.raises(ChartError, match="404"):
        program.download()
    (tmp_path / platform).mkdir()
    (tmp_path / platform / "helm").write_text("the program")
    archive = shutil.make_archive(f"{tmp_path}/helm-{program.VERSION}-{platform}", archive_format, tmp_path, platform)
    with pytest.raises(ChartError, match="its SHA-256 is"):
        program.download()
    assert program.find() is None
    monkeypatch.setitem(program.SHA256, platform, hashlib.sha256((tmp_path / archive).read_bytes()).hexdigest())
    path = program.download()
    assert (program.find(), path.read_text(), list(path.parent.iterdir())) == (path, "the program", [path])
