"""The `steer package` commands that need no cluster."""

import base64
import io
import json
import shlex
import shutil
import subprocess
from http.server import SimpleHTTPRequestHandler

import pytest

from steersman_cli.packages import repositories
from tests.integration.packages.conftest import SAMPLE, recorded, serve

OUTPUTS = recorded("charts.yaml")


@pytest.fixture
def chart(tmp_path):
    return shutil.copytree(SAMPLE, tmp_path / "sample")


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", OUTPUTS)
def test_a_command_prints_its_recorded_output(command, package, chart, tmp_path):
    shutil.copytree(SAMPLE.parents[1] / "values", tmp_path / "values")
    words = shlex.split(command.replace("CHART", chart.name))
    result = package(*words)
    assert {"exit_code": result.exit_code, "stdout": result.stdout} == OUTPUTS[command]


def test_output_dir_keeps_a_hook_and_an_object_of_one_file(package, tmp_path):
    package("template", "one", SAMPLE, "--output-dir", tmp_path, "--release-name")
    text = (tmp_path / "one/sample/templates/values.yaml").read_text()
    assert text.index("name: one-values") < text.index("name: one-hook")


def test_lint_sees_integers_as_helm_does_and_names_a_missing_chart(package, chart):
    (chart / "templates/NOTES.txt").write_text("{{ if eq .Values.size 3 }}three{{ end }}")
    assert package("lint", chart, "--set", "size=3").exit_code == 0
    assert "incompatible types" in package("lint", chart).stdout
    assert "[ERROR]" in package("lint", chart / "absent").stdout


@pytest.mark.release
def test_library_charts_and_missing_dependencies_are_refused(package, chart):
    shutil.move(chart / "charts/cache", chart.parent)
    metadata = (chart / "Chart.yaml").read_text().replace("condition:", "repository: 'file://../cache', condition:")
    (chart / "Chart.yaml").write_text(metadata)
    assert "missing in charts/ directory: cache" in package("template", chart).stderr
    (chart.parent / "cache/values.schema.json").write_text('{"required": ["absent"]}')
    manifests = package("template", chart, "--dependency-update", "--skip-schema-validation").stdout
    assert manifests.startswith("---")
    assert "release-name-cache" in manifests
    assert "absent" in package("template", chart).stderr
    (chart / "Chart.yaml").write_text(f"{metadata}type: library\n")
    assert "not installable" in package("template", chart).stderr


class PrivateRepository(SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.headers["Authorization"] == f"Basic {base64.b64encode(b'ann:secret').decode()}":
            super().do_GET()
        else:
            self.send_error(401)


@pytest.mark.release
def test_a_private_repository_gets_the_stored_credentials(package, helm_path, tmp_path, monkeypatch):
    subprocess.run([helm_path, "package", SAMPLE, "--destination", tmp_path], check=True)
    subprocess.run([helm_path, "repo", "index", tmp_path], check=True)
    with serve(tmp_path, PrivateRepository) as url:
        repositories.save([{"name": "broken", "url": f"{url}/absent"}])  # it must not affect the others
        assert "401 Unauthorized" in package("template", "sample", "--repo", url).stderr
        monkeypatch.setattr("sys.stdin", io.StringIO("secret\n"))
        package("repo", "add", "team", url, "--username", "ann", "--password-stdin")
        for source in (
            "team/sample",
            f"{url}/sample-1.0.0.tgz",
            f"sample --repo {url} --username ann --password secret",
        ):
            assert "name: sample" in package("show", "chart", *source.split(), "-o", "json").json["chart"]
        (tmp_path / "parent").mkdir()
        dependency = {"name": "sample", "version": "1.0.0", "repository": url}
        metadata = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
        (tmp_path / "parent/Chart.yaml").write_text(json.dumps(metadata))
        assert (
            package("dependency", "update", tmp_path / "parent", "-o", "json").json["dependencies"][0]["status"] == "ok"
        )
