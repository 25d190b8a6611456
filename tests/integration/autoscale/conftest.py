"""A real Prometheus that scrapes applications with known values, and a member that is connected to it by the Secret."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web

from steersman_common import prometheusconnection
from tests.integration.autoscale.applications import PREFIX, SECRETS, TARGETS, page, publish, total
from tests.integration.served import InProcessCluster
from tests.support.ports import free_ports


@pytest.fixture(scope="session")
def vanished() -> set[str]:
    """The pages that no longer answer."""
    return {"broken"}


@pytest.fixture(scope="session")
async def prometheus_port(tmp_path_factory: Any, vanished: set[str]) -> AsyncIterator[int]:
    async def serve(request: web.Request) -> web.Response:
        name = request.match_info["page"]
        return web.Response(status=404) if name in vanished else web.Response(text=page(name, time.time()))

    app = web.Application()
    app.router.add_get("/{page}", serve)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    address = f"127.0.0.1:{runner.addresses[0][1]}"
    configs = [{"targets": [address], "labels": {"__metrics_path__": f"/{name}", **labels}} for name, labels in TARGETS]
    drop = {"source_labels": ["__name__"], "regex": "dropped_total", "action": "drop"}
    job = {"job_name": "pods", "static_configs": configs, "metric_relabel_configs": [drop]}
    folder = tmp_path_factory.mktemp("prometheus")
    (folder / "config").write_text(json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}))
    (port,) = free_ports(1)
    process = await asyncio.create_subprocess_exec(
        "prometheus",
        f"--config.file={folder}/config",
        f"--storage.tsdb.path={folder}/data",
        f"--web.listen-address=127.0.0.1:{port}",
        f"--web.external-url=http://127.0.0.1:{port}{PREFIX}",
        "--log.level=error",
    )
    try:
        yield port
    finally:
        process.kill()
        await process.wait()
        await runner.cleanup()


@pytest.fixture(scope="session")
async def connected(prometheus_port: int, tmp_path_factory: Any) -> AsyncIterator[InProcessCluster]:
    """A member that reaches Prometheus through a Service, once the namespaces have three scrapes of every target."""
    async with InProcessCluster(tmp_path_factory.mktemp("member"), 1, autoscaler_sync_s=1.0) as cluster:
        rest = cluster.rest()
        for namespace in {labels["namespace"] for _, labels in TARGETS}:
            await rest.made("/api/v1/namespaces", {"metadata": {"name": namespace}})
        await publish(rest, "default", "prometheus", port=prometheus_port)
        url = f"http://prometheus.default.svc.cluster.local:9090{PREFIX}"
        await rest.made(SECRETS, prometheusconnection.secret(url))
        path = "/apis/external.metrics.k8s.io/v1beta1/namespaces/shop/seconds_since_start"
        first = total(await rest.until(path, lambda answer: answer.json.get("items")))
        await rest.until(path, lambda answer: total(answer) >= first + 4)
        yield cluster
