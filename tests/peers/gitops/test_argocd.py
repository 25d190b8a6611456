"""Argo CD deploys from a local Git repository to a test cluster. Everything runs in a closed network namespace."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from bench.peers.host import network_of
from steersman.document import Document
from steersman.testing import local_cluster
from tests.differential.engine.client import Cluster
from tests.peers.gitops import argocd
from tests.peers.gitops.argocd import ArgoCD
from tests.peers.gitops.manifests import config_map, deployment, widget, widgets
from tests.support.patience import wait_until

pytestmark = [pytest.mark.release, pytest.mark.needs("argocd")]

CONNECTION_LIMIT = 500  # Argo CD's default. Over HTTP/1.1, each watch takes one connection.
NAMESPACES = ("shop", "drift", "chart", "upgrade", *(f"team-{number}" for number in range(10)))


@contextmanager
def closed_network() -> Iterator[None]:
    """Move this thread, and the processes that it starts, into a new network namespace."""
    command = ("unshare", "--net", "sh", "-ec", "ip link set lo up; echo up; exec cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"up\n"
        with network_of(Path(f"/proc/{holder.pid}")):
            yield


@pytest.fixture(scope="module")
def api() -> Iterator[Cluster]:
    with closed_network(), local_cluster() as cluster, closing(Cluster(cluster.kubeconfig)) as api:
        yield api


@pytest.fixture(scope="module")
def argo(api: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ArgoCD]:
    with argocd.running(api, tmp_path_factory.mktemp("argocd"), NAMESPACES) as argo:
        yield argo


def data(api: Cluster, namespace: str, name: str) -> Document | None:
    return api.get(f"/api/v1/namespaces/{namespace}/configmaps/{name}").body.get("data")


def kustomization(*documents: Document) -> dict[str, Document | str]:
    files = {f"{document['metadata']['name']}.yaml": document for document in documents}
    return {**files, "kustomization.yaml": {"resources": list(files)}}


def test_commits_are_synced_changed_and_pruned(argo: ArgoCD, api: Cluster) -> None:
    argo.deploy("shop", kustomization(deployment("web:1"), config_map("old", color="red")))
    assert data(api, "shop", "old") == {"color": "red"}
    argo.deploy("shop", kustomization(deployment("web:2")))
    assert data(api, "shop", "old") is None
    pods = [pod for pod in api.items("/api/v1/namespaces/shop/pods") if "deletionTimestamp" not in pod["metadata"]]
    assert [pod["spec"]["containers"][0]["image"] for pod in pods] == ["web:2"]


def test_drift_is_reverted_while_more_than_500_watches_are_open(argo: ArgoCD, api: Cluster) -> None:
    argo.deploy("drift", {"settings.yaml": config_map("settings", color="red")}, "ServerSideApply=true")

    def watches() -> float:
        samples = re.findall(
            r'^apiserver_longrunning_requests{.*verb="WATCH".*} (\S+)$', api.read("/metrics")[1], re.MULTILINE
        )
        return sum(map(float, samples))

    wait_until(lambda: watches() > CONNECTION_LIMIT, lambda: f"there are only {watches()} watches")
    assert api.merge("/api/v1/namespaces/drift/configmaps/settings", {"data": {"color": "blue"}}).ok
    wait_until(lambda: data(api, "drift", "settings") == {"color": "red"}, "the change is reverted")


def test_a_chart_is_installed_and_upgraded(argo: ArgoCD, api: Cluster) -> None:
    chart: dict[str, Document | str] = {
        "Chart.yaml": {"apiVersion": "v2", "name": "greeter", "version": "1.0.0"},
        "templates/greeting.yaml": config_map(
            "greeting",
            text="{{ .Values.text }}",
            has_deployments='{{ .Capabilities.APIVersions.Has "apps/v1/Deployment" }}',
        ),
    }
    for text in ("hello", "goodbye"):
        argo.deploy("chart", chart | {"values.yaml": {"text": text}})
        assert data(api, "chart", "greeting") == {"text": text, "has_deployments": "true"}


def test_an_object_is_synced_after_its_definition_gains_a_field(argo: ArgoCD, api: Cluster) -> None:
    """Argo CD stays OutOfSync if its watch still prunes by the old definition."""
    argo.deploy("upgrade", {"definition.yaml": widgets(size="integer"), "widget.yaml": widget(size=1)})
    upgraded = {"definition.yaml": widgets(size="integer", color="string"), "widget.yaml": widget(size=1, color="red")}
    argo.deploy("upgrade", upgraded)
    stored = api.get("/apis/shop.example/v1/namespaces/upgrade/widgets/first").body
    assert stored["spec"] == {"size": 1, "color": "red"}
