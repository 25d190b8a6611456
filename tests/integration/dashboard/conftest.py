"""A test cluster with two simulated nodes, and a browser that is signed in to its dashboard."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, sync_playwright

from steersman.testing import Cluster, local_cluster
from tests.integration.dashboard.shop import Dashboards, Shop
from tests.support.browser import LAUNCH


@pytest.fixture(scope="package")
def started() -> Iterator[Cluster]:
    with local_cluster(nodes=2) as cluster:
        cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
        cluster.save()
        yield cluster


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Its event loop must have ended before an asynchronous test of another module starts."""
    with sync_playwright() as playwright, playwright.chromium.launch(**LAUNCH) as chromium:
        yield chromium


@pytest.fixture(scope="package")
def dashboards(started: Cluster) -> Iterator[Dashboards]:
    with ExitStack() as processes:
        yield Dashboards(started.kubeconfig, processes)


@pytest.fixture
def shop(started: Cluster, browser: Browser, dashboards: Dashboards, tmp_path: Path) -> Iterator[Shop]:
    yield Shop(started, tmp_path, browser, dashboards)
    started.reset()


@pytest.fixture
def page(shop: Shop) -> Iterator[Page]:
    with shop.page() as tab:
        yield tab
