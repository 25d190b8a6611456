"""The control plane without the calls and files that only Linux has. This is necessary for macOS, but not sufficient."""

from pathlib import Path

import pytest

from steersman.testing import local_cluster, simulated_cluster

pytestmark = pytest.mark.release

CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}, "data": {"key": "value"}}


def test_a_cluster_stores_an_object_that_arrives_over_grpc(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("macos")))
    with local_cluster() as cluster:
        cluster.client.create(CONFIG_MAP)
        assert cluster.client.get("configmaps", "one")["data"] == {"key": "value"}
        sockets = [path for path in cluster.kubeconfig.parent.rglob("*") if path.is_socket()]
        assert sockets, "the process still used Linux's abstract sockets"
        assert "Traceback" not in (cluster.kubeconfig.parent / "member.log").read_text()


def test_a_simulation_stores_an_object(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("macos")))
    with simulated_cluster(nodes=0) as cluster:
        assert cluster.client.create(CONFIG_MAP)["data"] == {"key": "value"}
