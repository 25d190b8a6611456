"""Helm's variables never override a flag of `steer`, and never change a command's target silently."""

import json

import pytest
import yaml

from steersman_cli.main import run
from steersman_cli.packages import program
from steersman_cli.packages.helm import Helm

OWN = "https://127.0.0.1:1"
OTHER = "https://127.0.0.1:2"
VARIABLES = {"HELM_KUBECONTEXT": "other", "HELM_KUBEAPISERVER": OTHER}


@pytest.fixture
def uninstall(tmp_path, monkeypatch):
    """Runs `steer package uninstall`. Returns the server, namespace and user that Helm is given."""
    servers = {"own": OWN, "other": OTHER}
    document = {
        "kind": "Config",
        "clusters": [{"name": name, "cluster": {"server": server}} for name, server in servers.items()],
        "users": [{"name": "ann", "user": {"token": "own"}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": "ann"}} for name in servers],
        "current-context": "own",
    }
    (tmp_path / "config").write_text(json.dumps(document))
    monkeypatch.chdir(tmp_path)
    for variable in ("STEERSMAN_CONFIG", "KUBECONFIG"):
        monkeypatch.setenv(variable, "config")
    processes = []
    monkeypatch.setattr(program, "find", lambda: "helm")
    monkeypatch.setattr(Helm, "uninstall", lambda helm, *_: processes.append(helm.process))

    def uninstall(*flags, **variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        assert run([*flags, "package", "uninstall", "web"]) == 0
        given = yaml.safe_load(processes[-1].kubeconfig)
        return given["clusters"][0]["cluster"]["server"], processes[-1].namespace, given["users"][0]["user"]

    return uninstall


@pytest.mark.parametrize("flag", ["--cluster=own", "--context=own"])
def test_a_flag_for_the_cluster_overrides_every_variable_for_it(uninstall, capsys, flag):
    assert uninstall(flag, **VARIABLES, HELM_KUBETOKEN="other") == (OWN, "default", {"token": "own"})
    assert "ignoring HELM_KUBECONTEXT, HELM_KUBEAPISERVER, HELM_KUBETOKEN" in capsys.readouterr().err


@pytest.mark.parametrize("flag", ["--config=config", "--kubeconfig=config"])
def test_a_flag_for_the_file_overrides_the_server_and_its_token(uninstall, flag):
    assert uninstall(flag, HELM_KUBEAPISERVER=OTHER, HELM_KUBETOKEN="other") == (OWN, "default", {"token": "own"})


def test_no_variable_adds_groups_to_the_user_of_a_flag(uninstall):
    _, _, user = uninstall("--as=bob", HELM_KUBEASGROUPS="system:masters")
    assert (user["as"], user["as-groups"]) == ("bob", [])


@pytest.mark.parametrize("variable", VARIABLES)
def test_another_cluster_is_announced(uninstall, capsys, variable):
    server, _, _ = uninstall(**{variable: VARIABLES[variable]})
    assert server == OTHER
    assert f"using the cluster at {OTHER} with the settings of {variable}" in capsys.readouterr().err


def test_a_namespace_is_announced_only_if_the_variable_changes_it(uninstall, capsys):
    uninstall(HELM_NAMESPACE="default")
    uninstall("--namespace=own", HELM_NAMESPACE="shop")
    assert capsys.readouterr().err == ""
    assert uninstall(HELM_NAMESPACE="shop")[1] == "shop"
    assert "using namespace shop from HELM_NAMESPACE instead of default" in capsys.readouterr().err
