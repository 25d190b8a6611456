"""Checks through port forwarding that ready pods do their work: Prometheus scrapes, and Grafana can query it.

Only `install` logs in to Grafana. If Grafana's password was changed, repeated logins by `status` would lock the account.
"""

from __future__ import annotations

import asyncio
import base64
import http.client
import json
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from typing import Final

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.doctor import receivers
from steersman_common.checks import findings
from steersman_monitoring import autoscaler, standby, targets
from steersman_monitoring.installation import POLL_S
from steersman_monitoring.settings import INSTALLED_URL, NAMESPACE, Settings
from steersman_monitoring.state import PORT, USER, Status

PROMETHEUS_PORT: Final = 9090
DATA_SOURCE_ATTEMPTS: Final = 20  # a new Prometheus pod takes a moment to become reachable
REQUEST_TIMEOUT_S: Final = 40.0  # longer than Grafana waits for Prometheus
SCRAPE_TIMEOUT_S: Final = 75.0  # discovery and the first scrape take up to 35 s, and may fail once
SCRAPE_POLL_S: Final = 1.0
PROBE_ATTEMPTS: Final = 10  # after an installation, a member takes a moment to see a new setting and a new pod
HEALTH_PATH: Final = "/api/datasources/uid/prometheus/health"
PROXY_PATH: Final = "/api/datasources/proxy/uid/prometheus"


async def check_installation(
    client: AsyncClient,
    cluster: ClusterConfig,
    current: Status,
    progress: Callable[[str], None],
    settings: Settings | None = None,
) -> Status:
    """Run the checks that follow an installation. Raises ApiError or ConfigError.

    With `settings`, Prometheus and Grafana are checked too. Labs and playbooks, whose Prometheus is on a host, omit them.
    """
    if settings is not None:
        is_external = bool(settings.prometheus_url)
        if not is_external:
            current = await check_targets(client, current, progress)
        if settings.grafana:
            current = await check_data_source(client, current, progress, external=is_external)
    if any(part.name == standby.NAME and part.ready for part in current.parts):
        current = await check_standby(client, current, progress)
    return await check_autoscaler(cluster, current, PROBE_ATTEMPTS)


async def check_targets(client: AsyncClient, current: Status, progress: Callable[[str], None]) -> Status:
    """Wait until the installed Prometheus scrapes the cluster, and mark it as failed otherwise. Raises ApiError."""
    progress("waiting for Prometheus' first scrapes")
    deadline = asyncio.get_running_loop().time() + SCRAPE_TIMEOUT_S
    async with client.port_forward("service/prometheus", PROMETHEUS_PORT, NAMESPACE) as port:
        while True:
            ready_nodes = {node.name for node in await client.list(Node) if node.ready}
            _, reply = await asyncio.to_thread(_get, port, targets.TARGETS_PATH)
            problem = targets.scrape_problem(reply, ready_nodes)
            if not problem:
                progress("Prometheus scrapes the cluster")
                return current
            if asyncio.get_running_loop().time() > deadline:
                return current.failing("prometheus", problem)
            await asyncio.sleep(SCRAPE_POLL_S)


async def check_standby(client: AsyncClient, current: Status, progress: Callable[[str], None]) -> Status:
    """Wait until the standby scrapes the cluster and Prometheus, and mark it as failed otherwise. Raises ApiError."""
    part = next((part for part in current.parts if part.name == standby.NAME), None)
    if part is None:
        return current
    progress("checking that the standby watches Prometheus")
    deadline = asyncio.get_running_loop().time() + SCRAPE_TIMEOUT_S
    async with client.port_forward(part.pod, PROMETHEUS_PORT, NAMESPACE) as port:
        while problem := _standby_problem((await asyncio.to_thread(_get, port, targets.TARGETS_PATH))[1]):
            if asyncio.get_running_loop().time() > deadline:
                return current.failing(standby.NAME, problem)
            await asyncio.sleep(SCRAPE_POLL_S)
    return current


def _standby_problem(reply: str) -> str:
    try:
        active = json.loads(reply)["data"]["activeTargets"]
    except (ValueError, KeyError, TypeError):
        return f"it does not list its targets: {reply[:200]}"
    for job in (standby.PRIMARY_JOB, *standby.JOBS):
        discovered = [target for target in active if target["scrapePool"] == job]
        failing = [target for target in discovered if target["health"] != "up"]
        if not discovered:
            return f"it has no target in the job {job}"
        if failing and (job == standby.PRIMARY_JOB or failing == discovered):
            return (
                f"it cannot scrape {failing[0]['scrapeUrl']}: {failing[0]['lastError'] or 'no scrape has finished yet'}"
            )
    return ""


async def check_autoscaler(cluster: ClusterConfig, current: Status, attempts: int = 1) -> Status:
    """Have a member query the autoscaler's Prometheus, and record why it cannot. Raises ConfigError."""
    connection = current.autoscaler
    if not connection.url or connection.adapter:
        return current
    code, message = await asyncio.to_thread(autoscaler.probe, cluster)
    if code in (404, 503) and attempts > 1:
        await asyncio.sleep(SCRAPE_POLL_S)
        return await check_autoscaler(cluster, current, attempts - 1)
    if code == 404:
        message = "the control plane has not read this setting yet"
    elif code not in (200, 503):
        return replace(current, warnings=(*current.warnings, f"the autoscaler's connection was not checked: {message}"))
    elif code == 503 and connection.url == INSTALLED_URL and current.ready:
        current = current.failing("prometheus", "the autoscaler cannot read it")
    return replace(current, autoscaler=replace(connection, problem=message))


async def check_receivers(client: AsyncClient, current: Status) -> Status:
    """Record the receivers whose messages have failed lately."""
    try:
        found = await receivers.check(client)
    except ApiError as error:
        return replace(current, warnings=(*current.warnings, f"the receivers were not checked: {error}"))
    unchecked = (finding.message for finding in found if finding.status is findings.Status.WARNING)
    failing = tuple(finding for finding in found if finding.status is findings.Status.ERROR)
    return replace(current, warnings=(*current.warnings, *unchecked), failing_receivers=failing)


async def check_data_source(
    client: AsyncClient, current: Status, progress: Callable[[str], None], *, external: bool = False
) -> Status:
    """Have Grafana query Prometheus, and mark Grafana as failed if it cannot. Raises ApiError.

    With `external`, Prometheus is the user's own, and the result warns if it does not scrape the cluster.
    """
    progress("checking Grafana's data source")
    deadline = asyncio.get_running_loop().time() + REQUEST_TIMEOUT_S
    async with client.port_forward("service/grafana", PORT, NAMESPACE) as port:
        for _ in range(DATA_SOURCE_ATTEMPTS):
            code, reply = await asyncio.to_thread(_get, port, HEALTH_PATH, current.password)
            if code in (401, 403):
                progress("the data source was not checked, because Grafana no longer accepts the initial password")
                return current
            if code == 200:
                return await _check_external_targets(port, current) if external else current
            if asyncio.get_running_loop().time() > deadline:
                break
            await asyncio.sleep(POLL_S)
    return current.failing("grafana", f"it cannot query Prometheus: {reply[:500]}")


async def _check_external_targets(port: int, current: Status) -> Status:
    _, reply = await asyncio.to_thread(_get, port, PROXY_PATH + targets.UP_PATH, current.password)
    try:
        missing = targets.missing_jobs(reply)
    except ValueError:
        warning = f"cannot tell whether your Prometheus scrapes the cluster: {reply[:200]}"
    else:
        if not missing:
            return current
        warning = (
            f"your Prometheus has no working target in these jobs: {', '.join(missing)}. The dashboards stay empty "
            "until it has the configuration and the rules from Steersman's directory monitoring/prometheus"
        )
    return replace(current, warnings=(*current.warnings, warning))


def _get(port: int, path: str, password: str = "") -> tuple[int, str]:
    """Return the status code and the reply, or 0 and the connection error."""
    login = {"Authorization": f"Basic {base64.b64encode(f'{USER}:{password}'.encode()).decode()}"} if password else {}
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT_S)) as connection:
            connection.request("GET", path, headers=login)
            response = connection.getresponse()
            return response.status, response.read().decode(errors="replace").strip()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)
