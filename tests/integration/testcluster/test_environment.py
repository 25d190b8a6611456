"""The environment of a test cluster overrides the variables that lead to a second test cluster."""

import json
import os
import subprocess
import sys

import pytest

from steersman import kubeconfig
from steersman.testing import local_cluster
from tests.check.machine import ROOT

COLLECTIONS = ROOT / ".tools/ansible/usr/lib/python3/dist-packages"
MERGED_OR_NOT = pytest.mark.parametrize("merged", [False, True], ids=["alone", "merged with os.environ"])


@pytest.fixture(scope="module")
def other():
    with local_cluster(nodes=0) as cluster:
        yield cluster


@pytest.fixture
def leading_elsewhere(other, monkeypatch, tmp_path):
    """Set the variables of a developer who works with the other cluster, and return them."""
    (tmp_path / "ca.crt").write_bytes(other._config.ca.read_bytes())
    (tmp_path / "client.crt").write_bytes(other._config.certificate.read_bytes())
    (tmp_path / "client.key").write_bytes(other._config.key.read_bytes())
    document = kubeconfig.read(other.kubeconfig)
    document["current-context"] = document["contexts"][0]["name"] = "production"
    kubeconfig.write(tmp_path / "production", document)
    variables = {
        "K8S_AUTH_SSL_CA_CERT": str(tmp_path / "ca.crt"),
        "K8S_AUTH_CERT_FILE": str(tmp_path / "client.crt"),
        "K8S_AUTH_KEY_FILE": str(tmp_path / "client.key"),
        "HELM_KUBECAFILE": str(tmp_path / "ca.crt"),
        "KUBERNETES_SERVICE_HOST": "127.0.0.1",
        "KUBERNETES_SERVICE_PORT": other.server.rpartition(":")[2],
        "K8S_AUTH_VERIFY_SSL": "no",
    }
    groups = {
        str(tmp_path / "production"): "KUBECONFIG STEERSMAN_CONFIG K8S_AUTH_KUBECONFIG KUBE_CONFIG KUBE_CONFIG_PATH "
        "KUBE_CONFIG_PATHS KUBERNETES_CONFIG KAPP_KUBECONFIG SKAFFOLD_KUBECONFIG WERF_KUBE_CONFIG ARGOCD_CONFIG_DIR",
        other.server: "K8S_AUTH_HOST KUBE_HOST HELM_KUBEAPISERVER KUBERNETES_MASTER ARGOCD_SERVER ARGO_SERVER",
        "production": "K8S_AUTH_CONTEXT KUBE_CTX KUBE_CTX_CLUSTER HELM_KUBECONTEXT HELMFILE_KUBE_CONTEXT",
        "a-token": "K8S_AUTH_API_KEY KUBE_TOKEN HELM_KUBETOKEN KUBERNETES_AUTH_TOKEN ARGOCD_AUTH_TOKEN",
    }
    for value, names in groups.items():
        variables |= dict.fromkeys(names.split(), value)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    return variables


@pytest.mark.sample(1)
@MERGED_OR_NOT
def test_no_variable_keeps_its_value(cluster, leading_elsewhere, merged):
    environment = {**os.environ, **cluster.env} if merged else cluster.env

    assert [name for name, value in leading_elsewhere.items() if environment.get(name) == value] == []


def test_variables_that_select_no_cluster_are_kept(cluster, monkeypatch):
    monkeypatch.setenv("KUBE_EDITOR", "nano")
    monkeypatch.setenv("KUBERNETES_VERSION", "1.37")

    assert (cluster.env["KUBE_EDITOR"], cluster.env["KUBERNETES_VERSION"]) == ("nano", "1.37")


def test_terraform_gets_the_kubeconfig_although_it_ignores_the_usual_variable(cluster):
    assert cluster.env["KUBE_CONFIG_PATH"] == str(cluster.kubeconfig)


@pytest.mark.release
def test_the_command_removes_a_pods_variables(leading_elsewhere):
    """A program may take their mere presence as a sign that it runs in a pod."""
    command = [sys.executable, "-m", "steersman_cli", "test-cluster", "--nodes=0", "--", "env"]

    assert "KUBERNETES_SERVICE_" not in subprocess.check_output(command, text=True)


@pytest.mark.release
def test_ansible_changes_only_the_test_cluster(cluster, other, leading_elsewhere, tmp_path):
    task = {"kubernetes.core.k8s": {"api_version": "v1", "kind": "Namespace", "name": "from-ansible"}}
    (tmp_path / "play.json").write_text(json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": [task]}]))
    command = ["ansible-playbook", "play.json", f"--extra-vars=ansible_python_interpreter={sys.executable}"]
    environment = {**os.environ, **cluster.env, "ANSIBLE_COLLECTIONS_PATH": str(COLLECTIONS)}

    subprocess.run(command, env=environment, cwd=tmp_path, stdin=subprocess.DEVNULL, check=True)

    assert cluster._rest.find("/api/v1/namespaces/from-ansible")
    assert not other._rest.find("/api/v1/namespaces/from-ansible")
