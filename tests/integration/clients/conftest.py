"""One member for all client libraries, and the kubeconfig by which they find it."""

from __future__ import annotations

import gc
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from steersman import AsyncClient
from tests.integration.served import InProcessCluster, Rest
from tests.support.kubeconfig import write_kubeconfig


def sdk_client(cluster: InProcessCluster, namespace: str) -> AsyncClient:
    """Connect Steersman's own client as the administrator."""
    return AsyncClient.connect(path=cluster.kubeconfig(namespace))


@pytest.fixture(scope="session")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[InProcessCluster]:
    async with InProcessCluster(tmp_path_factory.mktemp("clients"), 1) as one:
        yield one


@pytest.fixture(scope="session")
async def rest(cluster: InProcessCluster) -> Rest:
    """The administrator."""
    return cluster.rest()


@pytest.fixture
async def namespace(rest: Rest) -> AsyncIterator[str]:
    """A namespace of the test's own."""
    made = await rest.made("/api/v1/namespaces", {"metadata": {"generateName": "t-"}})
    yield made["metadata"]["name"]
    await rest.ask("DELETE", f"/api/v1/namespaces/{made['metadata']['name']}")


@pytest.fixture
def config(cluster: InProcessCluster, namespace: str, tmp_path: Path) -> Path:
    """A kubeconfig's path."""
    return write_kubeconfig(tmp_path / "kubeconfig", cluster.clients[0].base, cluster.folder, namespace=namespace)


@pytest.fixture
def tidy() -> Iterator[None]:
    """Collect what the libraries left open here, before it is found in another test."""
    yield
    gc.collect()
