"""A test cluster with two simulated nodes, and a browser that is signed in to its dashboard."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from steersman.testing import Cluster, local_cluster
from tests.integration.dashboard.shop import Shop


@pytest.fixture(scope="package")
def started() -> Iterator[Cluster]:
    with local_cluster(nodes=2) as cluster:
        cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
        cluster.save()
        yield cluster


@pytest.fixture
def shop(started: Cluster, tmp_path) -> Iterator[Shop]:
    yield Shop(started, tmp_path)
    started.reset()


@pytest.fixture
def page(shop: Shop):
    with shop.browser() as tab:
        yield tab
