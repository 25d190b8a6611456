"""Releases in a real control plane: the released JSON output, and what Helm's process inherits."""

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
from tests.integration.packages.conftest import SAMPLE
from tests.support.kubeconfig import write_kubeconfig
from tests.support.manual import ROOT
from tests.support.patience import PATIENCE_S, wait_until

STEER = Path(sys.executable).with_name("steer")
CHART = f"{shlex.quote(str(SAMPLE))} --skip-crds --create-namespace --disable-openapi-validation"
COMMANDS = (
    f"upgrade --install one {CHART} --set size=1000000 --labels team=a --timeout 300",
    f"upgrade one {CHART} --reuse-values --set name=é --history-max 0 --no-hooks",
    "test one",
    "list",
    "get all one",
    "get values one --all",
    "get metadata one --revision 1",
    "rollback one --no-hooks",
    "uninstall one --keep-history",
    "history one",
)


@pytest.fixture
def client(control, tmp_path):  # noqa: F811
    write_kubeconfig(tmp_path / "STEERSMAN_CONFIG", f"https://{control.members[0].rest}", control.folder)
    with Client.connect() as client:
        yield client


@pytest.mark.slow
def test_helm_gives_the_json_that_the_library_gives(client, helm, library):
    def output(package, namespace, command):
        document = package(*shlex.split(command), "-n", namespace, "-o", "json").json
        text = json.dumps(document).replace(namespace, "NAMESPACE")
        if command.startswith("history"):  # `helm` cannot print this label of an earlier revision
            text = re.sub(r'"modifiedAt": "\d+", ', "", text)
        # The library's result of an upgrade has the `version` label of the previous revision.
        return json.loads(re.sub(r'"\d+"|"[\d-]+T[\d:.]+(Z|[+-][\d:]+)"', '"TIME OR VERSION"', text))

    for command in COMMANDS:
        assert output(helm, "with-helm", command) == output(library, "with-library", command), command


@pytest.mark.slow
def test_helm_inherits_files_and_signals_but_no_other_name(client, helm, helm_path, tmp_path, monkeypatch):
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
    release = helm("get", "all", "hello", "-o", "json").json
    assert (release["info"]["status"], release["config"]) == ("failed", {"a": 1, "b": 2})
    assert client.get("configmaps", "hello", "default")["metadata"]["managedFields"][0]["manager"] == "helm"


def test_a_plugin_gets_the_cluster_and_returns_its_exit_code(client, helm, tmp_path):
    (plugin := tmp_path / "XDG_DATA_HOME/helm/plugins/mine").mkdir(parents=True)
    (plugin / "plugin.yaml").write_text('{name: mine, version: 1.0.0, command: "sh $HELM_PLUGIN_DIR/run"}')
    (plugin / "run").write_text('echo "$HELM_NAMESPACE $1 $($HELM_BIN list -o json)"; exit 7')
    assert helm("mine", "--flag", "-n", "empty")[:2] == (7, "empty --flag []\n")


def test_other_flags_and_formats_are_helms(client, helm):
    assert helm("ls", "-n", "empty", "-o", "yaml").stdout == "[]\n"
    result = helm("list", "-n", "empty", "--max", "3", "-o", "json")
    assert result.json == []
    assert "with --max, the JSON output has Helm's keys" in result.stderr
    assert 'context "other" does not exist' in helm("list", "--kube-context", "other").stderr
