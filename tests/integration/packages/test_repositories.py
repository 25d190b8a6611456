"""`steer package repo add` accepts the repositories that `helm repo add` accepts."""

import subprocess

import pytest

from steersman_cli.packages import repositories
from tests.integration.packages.conftest import serve

INDEX = "{apiVersion: v1, entries: {web: [{apiVersion: v2, name: web, version: 1.0.0, urls: [web.tgz]}]}}"


@pytest.fixture
def url(tmp_path):
    (tmp_path / "index.yaml").write_text(INDEX)
    (tmp_path / "page").mkdir()
    (tmp_path / "page/index.yaml").write_text("<html>Welcome</html>")
    with serve(tmp_path) as url:
        yield url


@pytest.mark.parametrize(("name", "path"), [("team", "/absent"), ("team", "/page"), ("a/b", "")])
def test_a_bad_repository_is_refused_and_replaces_nothing(package, helm_path, url, name, path):
    assert subprocess.run([helm_path, "repo", "add", name, url + path], capture_output=True, check=False).returncode
    assert package("repo", "add", "team", url).exit_code == 0
    assert package("repo", "add", name, url + path).exit_code == 1
    assert repositories.repositories() == [{"name": "team", "url": url}]


def test_helm_can_use_an_added_repository_at_once(package, helm_path, url):
    package("repo", "add", "team", url)
    assert "team/web" in subprocess.check_output([helm_path, "search", "repo"], text=True)
