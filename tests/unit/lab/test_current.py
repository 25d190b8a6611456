"""Which lab a command means when none is named."""

import pytest
from click.testing import CliRunner

from steersman import config
from steersman_cli.framework.session import Session
from steersman_lab import cluster
from steersman_lab.commands import lab


@pytest.fixture
def looked_up(monkeypatch, tmp_path):
    """The names of the labs that commands looked for."""
    names = []

    def load(name):
        names.append(name)
        raise cluster.LabError("it is not there")

    monkeypatch.setattr(cluster, "load", load)
    monkeypatch.setattr(cluster, "names", lambda: ["second"])
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    return names


@pytest.mark.parametrize(("current", "meant"), [("second", "second"), ("machines", "lab"), ("", "lab")])
def test_the_cluster_in_use_is_meant_if_it_is_a_lab(looked_up, tmp_path, current, meant):
    if current:
        path = tmp_path / "pki"
        config.save(config.ClusterConfig(current, ("192.0.2.1:7443",), path, path, path))
    CliRunner().invoke(lab, ["status"])
    CliRunner().invoke(lab, ["status", "--name", "other"])
    assert looked_up == [meant, "other"]


@pytest.mark.parametrize("selected", ["first", "machines"])
def test_a_selected_cluster_is_never_replaced_by_the_current_lab(looked_up, tmp_path, selected):
    path = tmp_path / "pki"
    config.save(config.ClusterConfig("second", ("192.0.2.1:7443",), path, path, path))
    CliRunner().invoke(lab, ["status"], obj=Session(cluster=selected))
    assert looked_up == [selected]
