"""Prometheus on a host of its own, as Ansible, Vagrant and `steer lab up --monitoring` set it up.

The cluster gets an installation whose `prometheus_url` is the host's gateway. It connects the autoscaler, remembers the
receivers and runs the standby. The host's Alertmanager gets a copy of the standby's configuration.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman_common.network.ipfamilies import host_port
from steersman_monitoring import gateway, installation, verbatim
from steersman_monitoring.alertmanager import configuration, failures, versions
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.settings import Settings

ALERTMANAGER: Final = "prometheus-alertmanager"  # Debian's name for the program and its package
ALERTMANAGER_ADDRESS: Final = "127.0.0.1:9095"  # a user's own Alertmanager on the host has 9093 and 9094
OTHER_PROMETHEUS: Final = (
    "`steer monitoring install` has set up this cluster with another Prometheus. Give the notification settings to "
    "that command, or run `steer monitoring uninstall` first"
)


async def current_settings(
    client: AsyncClient, name: str, address: str, password: str = "", *, grafana: bool
) -> Settings | None:
    """Return the cluster's settings with this host as its Prometheus, or None if a user has installed another one.

    Without `password`, the gateway keeps its password or gets a new one. `grafana` applies to a new installation.
    Raises ApiError.
    """
    is_installed = await installation.status(client) is not None
    installed = Settings(**await installation.installed_settings(client))
    earlier = urlsplit(installed.prometheus_url)
    is_gateway = earlier.netloc.endswith(f"@{host_port(address, gateway.PORT)}")
    if is_installed and not installed.prometheus_host and not is_gateway:
        return None
    password = password or earlier.password or SystemEntropy().token(32)
    return replace(
        installed,
        prometheus_url=f"http://{gateway.USER}:{password}@{host_port(address, gateway.PORT)}",
        prometheus_host=name,
        grafana=installed.grafana if is_installed else grafana,
    )


def alertmanager_flags(version: versions.Version | None) -> tuple[str, ...]:
    """The verbose log is left out. It is only for `steer monitoring test`, which reads the standby's."""
    flags = (flag for flag in versions.flags(version) if not flag.startswith("--log."))
    return (f"--web.listen-address={ALERTMANAGER_ADDRESS}", *flags)


def with_alertmanager(prometheus_config: str, jobs: list[configuration.Config]) -> str:
    """Add the host's Alertmanager and its `scrape_jobs` to the text of prometheus.yml. A user's own Alertmanagers stay."""
    config = verbatim.load(prometheus_config)
    own = config.get("alerting") or {}
    ours = configuration.alerting(ALERTMANAGER_ADDRESS)["alertmanagers"]
    config["alerting"] = {**own, "alertmanagers": [*ours, *(own.get("alertmanagers") or ())]}
    config["scrape_configs"] = [*(config.get("scrape_configs") or ()), *jobs]
    return verbatim.dump(config)


def scrape_jobs(notifications: Notifications) -> list[configuration.Config]:
    return failures.scrape_jobs(notifications, ALERTMANAGER_ADDRESS)
