"""Helm's variables select the same namespace, cluster and user for `steer package` as for `helm`."""

import json
import subprocess

import pytest

from steersman_cli.commands.apps.package.environment import apply_cluster
from steersman_cli.framework.session import Session
from tests.integration.api.conftest import control  # noqa: F401 - a fixture
from tests.integration.packages.conftest import SAMPLE
from tests.support.kubeconfig import write_kubeconfig

NOWHERE = "https://127.0.0.1:1"


@pytest.fixture
def server(control, tmp_path):  # noqa: F811
    """The cluster's URL. Both programs are configured for it, and Helm's kubeconfig also has the context `dead`."""
    url = f"https://{control.members[0].rest}"
    write_kubeconfig(tmp_path / "STEERSMAN_CONFIG", url, control.folder)
    document = json.loads((tmp_path / "STEERSMAN_CONFIG").read_text())
    document["clusters"].append({"name": "dead", "cluster": document["clusters"][0]["cluster"] | {"server": NOWHERE}})
    document["contexts"].append({"name": "dead", "context": {"cluster": "dead", "user": "test"}})
    (tmp_path / "KUBECONFIG").write_text(json.dumps(document))
    return url


def real_helm(helm_path, *words):
    return subprocess.run([helm_path, *map(str, words)], capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("flags", "namespace"), [((), "from-variable"), (("-n", "from-flag"), "from-flag")])
def test_the_namespace_flag_overrides_the_variable(package, monkeypatch, tmp_path, helm_path, flags, namespace):
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: chart, version: 1.0.0}")
    (tmp_path / "chart/templates/a.yaml").write_text("namespace: {{ .Release.Namespace }}\n")
    monkeypatch.setenv("HELM_NAMESPACE", "from-variable")
    assert f"namespace: {namespace}\n" in real_helm(helm_path, "template", "chart", *flags).stdout
    assert f"namespace: {namespace}\n" in package("template", "chart", *flags).stdout


@pytest.mark.release
@pytest.mark.parametrize(
    ("variables", "error"),
    [
        ({"HELM_KUBECONTEXT": "dead"}, "127.0.0.1:1"),
        ({"HELM_KUBECONTEXT": "absent"}, 'context "absent" does not exist'),
        ({"HELM_KUBEAPISERVER": NOWHERE}, "127.0.0.1:1"),
        ({"HELM_KUBEASUSER": "ann"}, 'User "ann" cannot list'),
        ({"HELM_KUBEASUSER": "ann", "HELM_KUBEASGROUPS": "team,system:masters"}, ""),
        ({"HELM_KUBETLS_SERVER_NAME": "other.test"}, "other.test"),
        ({"HELM_KUBECONTEXT": "", "HELM_KUBEINSECURE_SKIP_TLS_VERIFY": "false"}, ""),  # as `helm env` prints them
    ],
)
def test_a_variable_has_the_same_effect_as_with_helm(server, package, helm_path, monkeypatch, variables, error):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    theirs = real_helm(helm_path, "list")
    ours = package("list")
    assert (theirs.returncode, error in theirs.stderr) == (1 if error else 0, True), theirs.stderr
    assert (ours.exit_code, error in ours.stderr) == (1 if error else 0, True), ours.stderr


@pytest.mark.release
def test_a_server_a_ca_and_a_token_need_no_configuration(control, server, package, monkeypatch, tmp_path):  # noqa: F811
    (tmp_path / "STEERSMAN_CONFIG").unlink()
    monkeypatch.setenv("HELM_KUBEAPISERVER", server)
    monkeypatch.setenv("HELM_KUBECAFILE", f"{control.folder}/ca/ca.crt")
    monkeypatch.setenv("HELM_KUBETOKEN", "expired")
    assert "provide credentials" in package("list").stderr


def test_verification_cannot_be_turned_off(package, monkeypatch):
    monkeypatch.setenv("HELM_KUBEINSECURE_SKIP_TLS_VERIFY", "true")
    result = package("install", "one", SAMPLE)
    assert (result.exit_code, "HELM_KUBEINSECURE_SKIP_TLS_VERIFY" in result.stderr) == (1, True)


def test_connection_flags_override_the_variables(monkeypatch, capsys):
    monkeypatch.setenv("HELM_KUBECONTEXT", "other")
    monkeypatch.setenv("HELM_KUBETOKEN", "other")
    session = Session(has_connection_flags=True)
    apply_cluster(session)
    assert (session.config, session.cluster) == (None, "")
    assert "ignoring HELM_KUBECONTEXT, HELM_KUBETOKEN" in capsys.readouterr().err
