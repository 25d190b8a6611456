"""Flux's apply, drift correction, pruning and health checks, through the library of its kustomize-controller."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from steersman.document import Document
from steersman.testing import Cluster, local_cluster
from tests.peers.gitops.manifests import config_map, deployment, widget, widgets
from tests.support.toolchains import build_go

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("go"),
    pytest.mark.timeout(3600),  # the first test includes the build
]


class Flux:
    """Reconciles one Kustomization in a namespace of its own."""

    def __init__(self, command: list[str], cluster: Cluster, namespace: str, inventory: Path) -> None:
        self.namespace = namespace
        self._command = [*command, f"-inventory={inventory}"]
        self._cluster = cluster

    def reconcile(self, *documents: Document, override_manager: str = "") -> dict[str, str]:
        """Apply and prune, and wait until the objects are ready. Return what was done, by the objects' names."""
        for document in documents:
            if document["kind"] != "CustomResourceDefinition":
                document["metadata"]["namespace"] = self.namespace
        command = [*self._command, f"-override-manager={override_manager}"]
        lines = self._run(command, yaml.safe_dump_all(documents)).stdout.splitlines()
        return dict(line.rpartition("/")[2].split() for line in lines if line)

    def steer(self, *arguments: str) -> str:
        """Run `steer`, and return its warnings."""
        return self._run([sys.executable, "-m", "steersman_cli", "-n", self.namespace, *arguments]).stderr

    def get(self, kind: str, name: str) -> Document:
        return self._cluster.client.get(kind, name, self.namespace)

    def _run(self, command: list[str], stdin: str = "") -> subprocess.CompletedProcess[str]:
        done = subprocess.run(command, input=stdin, env=self._cluster.env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done


@pytest.fixture(scope="module")
def command() -> list[str]:
    return build_go(Path(__file__).with_name("flux"))


@pytest.fixture(scope="module")
def cluster(command: list[str]) -> Iterator[Cluster]:
    with local_cluster() as cluster:
        yield cluster


@pytest.fixture
def flux(command: list[str], cluster: Cluster, tmp_path: Path) -> Flux:
    namespace = cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "flux-"}})
    return Flux(command, cluster, namespace["metadata"]["name"], tmp_path / "inventory")


def test_objects_are_created_changed_and_pruned(flux: Flux, cluster: Cluster) -> None:
    assert flux.reconcile(deployment("web:1"), config_map("old")) == {"web": "created", "old": "created"}
    assert flux.reconcile(deployment("web:2")) == {"web": "configured", "old": "deleted"}
    assert flux.get("deployments", "web")["status"]["updatedReplicas"] == 1
    assert "old" not in [item["metadata"]["name"] for item in cluster.client.list("configmaps", flux.namespace)]


def test_a_second_run_finds_no_drift(flux: Flux) -> None:
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "front"}, "spec": {"ports": [{"port": 80}]}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"user": "shop"}}
    flux.reconcile(deployment("web:1"), service, secret)
    assert set(flux.reconcile(deployment("web:1"), service, secret).values()) == {"unchanged"}


def test_an_object_with_a_changed_immutable_field_is_recreated(flux: Flux) -> None:
    flux.reconcile(config_map("fixed", color="red") | {"immutable": True})
    flux.reconcile(config_map("fixed", color="blue") | {"immutable": True})
    assert flux.get("configmaps", "fixed")["data"] == {"color": "blue"}


def test_a_definition_and_its_object_are_upgraded_together(flux: Flux) -> None:
    flux.reconcile(widgets(size="integer"), widget(size=1))
    flux.reconcile(widgets(size="integer", color="string"), widget(size=1, color="red"))
    assert flux.get("widgets", "first")["spec"] == {"size": 1, "color": "red"}


def test_a_value_that_steer_changes_is_reverted(flux: Flux) -> None:
    flux.reconcile(deployment("web:1"))
    assert "Flux Kustomization shop" in flux.steer("scale", "deployment/web", "--replicas=2")
    flux.reconcile(deployment("web:1"))
    assert flux.get("deployments", "web")["spec"]["replicas"] == 1


def test_a_field_that_steer_adds_is_removed_only_with_override_manager(flux: Flux) -> None:
    def variables() -> list[Document]:
        return flux.get("deployments", "web")["spec"]["template"]["spec"]["containers"][0].get("env", [])

    flux.reconcile(deployment("web:1"))
    assert "Flux Kustomization shop" in flux.steer("set", "env", "deployment/web", "DEBUG=1")
    flux.reconcile(deployment("web:1"))
    assert variables() == [{"name": "DEBUG", "value": "1"}]
    flux.reconcile(deployment("web:1"), override_manager="steer")
    assert variables() == []
