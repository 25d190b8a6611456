"""`steer package template` prints what Helm printed. `scripts/compare-helm --record` updates Helm's side."""

import base64
import functools
import json
import shlex
import shutil
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from click.testing import CliRunner

from steersman_cli.main import steer
from steersman_cli.packages import _library
from tests.integration.packages.comparison import HERE, RECORDED, SAMPLE, steer_template

TEMPLATES = json.loads(RECORDED.read_text())["templates"]


@pytest.fixture(autouse=True)
def without_cluster(tmp_path, monkeypatch):
    for variable in ("HELM_REPOSITORY_CONFIG", "STEERSMAN_CONFIG", "KUBECONFIG"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.chdir(HERE)


@pytest.fixture
def chart(tmp_path):
    return shutil.copytree(HERE / SAMPLE, tmp_path / "sample")


def package(*words, stdin=None):
    return CliRunner().invoke(steer, ["package", *map(str, words)], input=stdin, catch_exceptions=False)


@pytest.mark.parametrize("number", range(len(TEMPLATES)))
def test_the_output_is_helms(number):
    arguments, expected = list(TEMPLATES.items())[number]
    assert steer_template(shlex.split(arguments)) == expected, arguments


def test_values_come_from_standard_input_and_errors_name_their_line():
    assert "name=string:piped" in package("template", SAMPLE, "-f", "-", stdin="name: piped").stdout
    assert "line 4" in package("template", SAMPLE, "-f", "-", stdin="a: 1\n---\nb: 2\n c: 3\n").stderr


def test_a_set_that_contradicts_an_earlier_one_names_the_key():
    assert "cannot set a.b: an earlier flag" in package("template", SAMPLE, "--set", "a=1,a.b=2").stderr


def test_output_dir_keeps_a_hook_and_an_object_of_one_file(tmp_path):
    package("template", "one", SAMPLE, "--output-dir", tmp_path, "--release-name")
    text = (tmp_path / "one/sample/templates/values.yaml").read_text()
    assert text.index("name: one-values") < text.index("name: one-hook")


def test_lint_sees_integers_as_helm_does_and_names_a_missing_chart(chart):
    (chart / "templates/NOTES.txt").write_text("{{ if eq .Values.size 3 }}three{{ end }}")
    assert package("lint", chart, "--set", "size=3").exit_code == 0
    assert "incompatible types" in package("lint", chart).stdout
    assert "[ERROR]" in package("lint", chart / "absent").stdout


def test_library_charts_and_missing_dependencies_are_refused(chart):
    shutil.move(chart / "charts/cache", chart.parent)
    metadata = (chart / "Chart.yaml").read_text().replace("condition:", "repository: 'file://../cache', condition:")
    (chart / "Chart.yaml").write_text(metadata)
    assert "missing in charts/ directory: cache" in package("template", chart).stderr
    (chart.parent / "cache/values.schema.json").write_text('{"required": ["absent"]}')
    assert "absent" in package("template", chart, "--dependency-update").stderr
    assert "release-name-cache" in package("template", chart, "--skip-schema-validation").stdout
    (chart / "Chart.yaml").write_text(f"{metadata}type: library\n")
    assert "not installable" in package("template", chart).stderr


class PrivateRepository(SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.headers["Authorization"] == f"Basic {base64.b64encode(b'ann:secret').decode()}":
            super().do_GET()
        else:
            self.send_error(401)


def test_a_private_repository_gets_the_stored_credentials(tmp_path):
    _library.load().package(SAMPLE, destination=tmp_path)
    _library.load().repo_index_generate(tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(PrivateRepository, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        refused = package("template", "sample", "--repo", url)
        package("repo", "add", "team", url, "--username", "ann", "--password-stdin", stdin="secret\n")
        outputs = [package("template", name).stdout for name in ("team/sample", f"{url}/sample-1.0.0.tgz")]
        (tmp_path / "parent").mkdir()
        dependency = {"name": "sample", "version": "1.0.0", "repository": url}
        metadata = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
        (tmp_path / "parent/Chart.yaml").write_text(json.dumps(metadata))
        dependencies = package("dependency", "update", tmp_path / "parent", "-o", "json")
        server.shutdown()
    assert json.loads(dependencies.stdout)["dependencies"][0]["status"] == "ok"
    assert "401" in refused.stderr
    assert outputs == [package("template", SAMPLE).stdout] * 2
