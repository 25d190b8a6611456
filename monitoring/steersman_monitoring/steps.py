"""The steps of the Ansible role `monitoring` that run on the workstation.

Their arguments are `install`, `verify` or `link`, and steer's configuration file. `exposure` needs no cluster: it turns
a `steersman_monitoring.exposure.Request` on standard input into an `Exposure`.

`install` reads the role's variables as JSON from standard input, and prints the host's files as JSON. Both contain
credentials. Errors, and the output of `verify`, contain none. `link` reads Grafana's URL from standard input.
"""

from __future__ import annotations

import asyncio
import json
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
import yaml

from steersman import config
from steersman.client import AsyncClient
from steersman.config import ClusterConfig, ConfigError
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman_monitoring import exposure, host, installation, verification
from steersman_monitoring.alertmanager import configuration, versions
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.options import NONE, choose_notifications
from steersman_monitoring.settings import NAMESPACE, Settings

STANDBY_TIMEOUT_S: Final = 300.0
GRAFANA_URL: Final = "steersman.io/grafana-url"
LINK_MANAGER: Final = "steer-monitoring-host"
# The role's variable for each option that an error can name.
VARIABLES: Final = {
    "--notify (or STEER_NOTIFY)": "monitoring_notify",
    "--notify": "monitoring_notify",
    "--alertmanager-config": "monitoring_alertmanager_config",
    "--heartbeat-url": "monitoring_heartbeat_url",
}


def main() -> None:
    if sys.argv[1] == "exposure":
        _decide_exposure()
        return
    step, config_file = sys.argv[1:]
    try:
        asyncio.run(_run(step, config.load(Path(config_file))))
    except NotificationError as error:
        message = str(error)
        for option, variable in VARIABLES.items():
            message = message.replace(option, variable)
        sys.exit(message)
    except (ApiError, ConfigError) as error:
        sys.exit(str(error))


def _decide_exposure() -> None:
    try:
        request = msgspec.json.decode(sys.stdin.buffer.read(), type=exposure.Request, strict=False)
        sys.stdout.buffer.write(msgspec.json.encode(exposure.decide(request)))
    except (exposure.ExposureError, msgspec.ValidationError) as error:
        sys.exit(str(error))


async def _run(step: str, cluster: ClusterConfig) -> None:
    async with AsyncClient(GrpcTransport.from_config(cluster)) as client:
        if step == "install":
            json.dump(await install(client, json.load(sys.stdin)), sys.stdout)
        elif step == "link":
            await link(client, sys.stdin.read().strip())
        else:
            await _verify(client, cluster)


async def install(client: AsyncClient, request: dict[str, Any]) -> dict[str, Any]:
    """Update the cluster, unless `check` is set, and return what the host needs. Raises ApiError, NotificationError."""
    options = _options(request)
    version = versions.parse(request.get("alertmanager_version", ""))
    before = await _fingerprint(client)
    current = await host.current_settings(
        client, request["name"], request["address"], request["password"], grafana=False
    )
    if current is None:
        if any(options.values()):
            raise NotificationError(host.OTHER_PROMETHEUS)
        return {**_host_files(Settings(), request["prometheus_config"], version), "changed": False, "warnings": []}
    settings = replace(current, notifications=choose_notifications(current.notifications, **options))
    versions.require(settings.notifications, version, versions.HOST_REMEDY)
    await installation.check(client, settings)
    warnings = [] if request["check"] else await installation.install(client, settings)
    warnings += versions.warnings(settings.notifications, version)
    if (yaml.safe_load(request["prometheus_config"]).get("alerting") or {}).get("alertmanagers"):
        warnings.append(
            "keeping your section `alerting` in prometheus.yml.j2. Your Alertmanager should route the alert Watchdog to "
            "no receiver, because it always fires"
        )
    changed = settings.notifications != current.notifications or await _fingerprint(client) != before
    return {**_host_files(settings, request["prometheus_config"], version), "changed": changed, "warnings": warnings}


def _options(request: dict[str, Any]) -> dict[str, Any]:
    """Turn the role's variables into the arguments of `choose_notifications`. An empty variable is one that is not given."""
    notify = request["notify"] or []
    urls = notify.split() if isinstance(notify, str) else notify
    if not isinstance(urls, list) or not all(isinstance(url, str) for url in urls):
        raise NotificationError("--notify must be a URL or a list of URLs")
    path = request["alertmanager_config"] or ""
    heartbeat_url = request["heartbeat_url"] or None
    if not isinstance(path, str) or "\n" in path:
        raise NotificationError("--alertmanager-config must be the path of a file")
    if not isinstance(heartbeat_url, str | None):
        raise NotificationError("--heartbeat-url must be one URL")
    if path == NONE:
        urls, path = urls or [NONE], ""
    try:
        own_config = Path(path).expanduser().read_text(encoding="utf-8") if path else None
    except OSError as error:
        raise NotificationError(
            f"--alertmanager-config: cannot read {Path(path).absolute()}: {error.strerror}"
        ) from None
    except UnicodeDecodeError:
        raise NotificationError("--alertmanager-config: the file is not text") from None
    return {"notify": urls, "alertmanager_config": own_config, "heartbeat_url": heartbeat_url}


def _host_files(settings: Settings, prometheus_config: str, version: versions.Version | None) -> dict[str, Any]:
    is_enabled = settings.notifications.enabled
    if is_enabled:
        prometheus_config = host.with_alertmanager(prometheus_config, host.scrape_jobs(settings.notifications))
    return {
        "gateway_password": urlsplit(settings.prometheus_url).password or "",
        "prometheus_config": prometheus_config,
        "prometheus_flags": configuration.PROMETHEUS_FLAGS if is_enabled else (),
        "alertmanager_config": configuration.render(settings.notifications) if is_enabled else "",
        "alertmanager_flags": host.alertmanager_flags(version),
        "alertmanager_address": host.ALERTMANAGER_ADDRESS,
    }


async def _fingerprint(client: AsyncClient) -> list[object]:
    """Return a value that differs after an installation has changed something."""
    secrets = await client.list("secrets", NAMESPACE)
    deployments = await client.list("deployments", NAMESPACE)
    return [*(secret.get("data") for secret in secrets), *(deployment["spec"] for deployment in deployments)]


async def link(client: AsyncClient, grafana_url: str) -> None:
    """Tell the dashboard where the host's Grafana is, unless a user has set another URL. Raises ApiError."""
    metadata = {"name": NAMESPACE, "annotations": {GRAFANA_URL: grafana_url}}
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
    try:
        await client.apply([namespace], server_side=True, field_manager=LINK_MANAGER, check=True)
    except ApiError as error:
        if error.reason != "Conflict":
            raise


async def _verify(client: AsyncClient, cluster: ClusterConfig) -> None:
    current = await installation.wait(client, STANDBY_TIMEOUT_S, lambda _: None)
    if current is None:
        sys.exit("monitoring was uninstalled meanwhile: run the playbook again")
    current = await verification.check_installation(client, cluster, current, lambda _: None)
    lines = [*(f"warning: {warning}" for warning in current.warnings), *replace(current, password="").lines()]
    sys.stdout.write("\n".join(lines))
    if not current.ready:
        sys.exit("monitoring in the cluster is not ready")


if __name__ == "__main__":
    main()
