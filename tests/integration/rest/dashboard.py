"""The local server of `steer ui`, in the test's process."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from steersman import config as configuration
from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman_cli.commands.insight.dashboardcalls import DashboardCalls
from steersman_cli.commands.insight.dashboardserver import DashboardServer
from steersman_cli.framework.session import Session
from tests.integration.served import InProcessCluster

GO = "address => { location.hash = `#/${address}` }"
Open = Callable[..., Any]  # the fixture `opened`


@asynccontextmanager
async def proxied(
    cluster: InProcessCluster, user: str = "admin", *, read_only: bool = False
) -> AsyncIterator[DashboardServer]:
    server, tls, folder = cluster.rest().base, cluster.tls(user), cluster.folder
    files = folder / "ca" / "ca.crt", folder / f"{user}.crt", folder / f"{user}.key"
    config = folder / f"dashboard-{user}.yaml"
    configuration.save(ClusterConfig("tried", (cluster.members[0].config.grpc_listen,), *files, server=server), config)
    calls = DashboardCalls(Session(config=config), read_only=read_only)
    proxy = DashboardServer(server, tls, SystemEntropy(), {"cluster": "tried", "namespace": "default"}, calls=calls)
    await proxy.start()
    try:
        yield proxy
    finally:
        await proxy.stop()
