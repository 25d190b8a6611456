"""Releases in a real control plane: the JSON output, and what Helm's process inherits."""

import json
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from steersman import Client
from tests.integration.api.conftest import control  # noqa: F401 - a fixture
from tests.integration.packages.conftest import SAMPLE, recorded
from tests.support.kubeconfig import write_kubeconfig
from tests.support.manual import ROOT
from tests.support.patience import PATIENCE_S, wait_until

STEER = Path(sys.executable).with_name("steer")
CHART = f"{shlex.quote(str(SAMPLE))} --skip-crds --create-namespace --disable-openapi-validation"


@pytest.fixture
def client(control, tmp_path):  # noqa: F811
    write_kubeconfig(tmp_path / "STEERSMAN_CONFIG", f"https://{control.members[0].rest}", control.folder)
    with Client.connect() as client:
        yield client


@pytest.mark.release
def test_each_command_prints_its_recorded_json(client, package):
    for command, expected in recorded("releases.yaml").items():
        text = json.dumps(package(*shlex.split(command.replace("CHART", CHART)), "-n", "web", "-o", "json").json)
        if command.startswith("history"):  # `helm` cannot print this label of an earlier revision
            text = re.sub(r'"modifiedAt": "\d+", ', "", text)
        text = re.sub(r'"\d+"|"[\d-]+T[\d:.]+(Z|[+-][\d:]+)"', '"TIME OR VERSION"', text)
        assert json.loads(text) == expected, command


@pytest.mark.release
def test_helm_inherits_files_and_signals_but_no_other_name(client, package, helm_path, tmp_path, monkeypatch):
    (tmp_path / "helm4").symlink_to(helm_path)
    (tmp_path / "tmp").mkdir()
    monkeypatch.setenv("STEERSMAN_HELM", str(tmp_path / "helm4"))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    script = 'exec "$0" package install hello "$1" --wait -f <(echo a: 1) -f - <<< "b: 2"'
    with subprocess.Popen(["bash", "-c", script, STEER, ROOT / "examples/chart"]) as install:
        try:
            wait_until(lambda: client.list("deployments", "default").items, "Helm waits for the pods")
            assert [file.name for file in tmp_path.glob("tmp/**/*") if file.is_file()] == [
                "helm"
            ]  # SIGKILL would leave no credentials
        finally:
            install.send_signal(signal.SIGTERM)
        assert install.wait(PATIENCE_S) == 1
    release = package("get", "all", "hello", "-o", "json").json
    assert (release["info"]["status"], release["config"]) == ("failed", {"a": 1, "b": 2})
    assert client.get("configmaps", "hello", "default")["metadata"]["managedFields"][0]["manager"] == "helm"


def test_a_plugin_gets_the_cluster_and_returns_its_exit_code(client, package, tmp_path):
    (plugin := tmp_path / "XDG_DATA_HOME/helm/plugins/mine").mkdir(parents=True)
    (plugin / "plugin.yaml").write_text('{name: mine, version: 1.0.0, command: "sh $HELM_PLUGIN_DIR/run"}')
    (plugin / "run").write_text('echo "$HELM_NAMESPACE $1 $($HELM_BIN list -o json)"; exit 7')
    assert package("mine", "--flag", "-n", "empty")[:2] == (7, "empty --flag []\n")


def test_other_flags_and_formats_are_helms(client, package):
    assert package("ls", "-n", "empty", "-o", "yaml").stdout == "[]\n"
    result = package("list", "-n", "empty", "--max", "3", "-o", "json")
    assert result.json == []
    assert "with --max, the JSON output has Helm's keys" in result.stderr
    assert 'context "other" does not exist' in package("list", "--kube-context", "other").stderr
