"""One member for all client libraries, and the kubeconfig by which they find it."""

from __future__ import annotations

import gc
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from steersman import AsyncClient
from tests.integration.served import Cluster, Rest


def kubeconfig(cluster: Cluster, namespace: str, user: str = "admin") -> dict[str, Any]:
    """A kubeconfig that names files, for one user and namespace."""
    folder = cluster.folder
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "c",
        "clusters": [
            {
                "name": "c",
                "cluster": {"server": cluster.clients[0].base, "certificate-authority": str(folder / "ca" / "ca.crt")},
            }
        ],
        "users": [
            {
                "name": "u",
                "user": {"client-certificate": str(folder / f"{user}.crt"), "client-key": str(folder / f"{user}.key")},
            }
        ],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u", "namespace": namespace}}],
    }


def sdk_client(cluster: Cluster, namespace: str) -> AsyncClient:
    """Connect Steersman's own client as the administrator."""
    path = cluster.folder / f"{namespace}.kubeconfig"
    path.write_text(yaml.safe_dump(kubeconfig(cluster, namespace)))
    return AsyncClient.connect(path=path)


@pytest.fixture(scope="session")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Cluster]:
    async with Cluster(tmp_path_factory.mktemp("clients"), 1) as one:
        yield one


@pytest.fixture(scope="session")
async def rest(cluster: Cluster) -> Rest:
    """The administrator."""
    return cluster.rest()


@pytest.fixture
async def namespace(rest: Rest) -> AsyncIterator[str]:
    """A namespace of the test's own."""
    made = await rest.made("/api/v1/namespaces", {"metadata": {"generateName": "t-"}})
    yield made["metadata"]["name"]
    await rest.ask("DELETE", f"/api/v1/namespaces/{made['metadata']['name']}")


@pytest.fixture
def config(cluster: Cluster, namespace: str, tmp_path: Path) -> Path:
    """A kubeconfig's path."""
    path = tmp_path / "kubeconfig"
    path.write_text(yaml.safe_dump(kubeconfig(cluster, namespace)))
    return path


@pytest.fixture
def tidy() -> Iterator[None]:
    """Collect what the libraries left open here, before it is found in another test."""
    yield
    gc.collect()
