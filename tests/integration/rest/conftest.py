"""One member for all tests of this folder."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from steersman import config as configuration
from steersman.config import ClusterConfig
from tests.integration.rest.dashboard import Open, proxied
from tests.integration.served import InProcessCluster, Rest
from tests.interruptions import run
from tests.support.browser import LAUNCH, record_faults
from tests.support.patience import PATIENCE_S


@pytest.fixture(scope="session")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("rest")


@pytest.fixture(scope="session")
async def cluster(folder: Path) -> AsyncIterator[InProcessCluster]:
    """One member for all tests of this folder."""
    async with InProcessCluster(folder, 1, audit_log_path=str(folder / "audit.log")) as one:
        yield one


@pytest.fixture(scope="session")
async def rest(cluster: InProcessCluster) -> Rest:
    """The administrator."""
    return cluster.rest()


@pytest.fixture
async def place(rest: Rest) -> AsyncIterator[str]:
    """The path of a namespace of the test's own."""
    made = await rest.made("/api/v1/namespaces", {"metadata": {"generateName": "t-"}})
    yield f"/api/v1/namespaces/{made['metadata']['name']}"
    await rest.ask("DELETE", f"/api/v1/namespaces/{made['metadata']['name']}")


@pytest.fixture
def env(cluster, place, tmp_path):
    cluster.tls("admin")
    files = cluster.folder / "ca" / "ca.crt", cluster.folder / "admin.crt", cluster.folder / "admin.key"
    config = ClusterConfig("test", (cluster.members[0].config.grpc_listen,), *files, place.rpartition("/")[2])
    configuration.save(config, tmp_path / "config")
    return {"STEERSMAN_CONFIG": str(tmp_path / "config")}


@pytest.fixture
def steer(env):
    async def output(command):
        return (await asyncio.to_thread(run, command.split(), env)).output

    return output


@pytest.fixture(scope="session")
async def browser() -> AsyncIterator[Any]:
    from playwright.async_api import async_playwright

    async with async_playwright() as playwright:
        chromium = await playwright.chromium.launch(**LAUNCH)
        yield chromium
        await chromium.close()


@pytest.fixture
async def opened(cluster: InProcessCluster, browser: Any) -> AsyncIterator[Open]:
    """Opens the page, signed in; nothing in it may fail, and nothing of an object may run."""
    faults: list[str] = []

    @asynccontextmanager
    async def open_page(user: str = "admin") -> AsyncIterator[Any]:
        async with proxied(cluster, user) as proxy:
            context = await browser.new_context()
            context.set_default_timeout(PATIENCE_S * 1000)
            page = await context.new_page()
            record_faults(page, faults)
            await page.goto(proxy.address)
            yield page
            await context.close()

    yield open_page
    assert not faults
