"""`steer lab up --monitoring`: installs the cluster's part of monitoring, and gives the monitoring host its receivers."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from steersman._files import write_atomically
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.machine import packages
from steersman_cli.machine.invoker import Invoker
from steersman_cli.machine.progress import Progress
from steersman_lab import cluster, hosts, monitoring
from steersman_lab.patience import patience
from steersman_lab.topology import Host, LabError, Topology
from steersman_monitoring import host as monitoring_host
from steersman_monitoring import installation, standby, verification
from steersman_monitoring.alertmanager import configuration, secrecy, versions
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.installation import Status
from steersman_monitoring.options import choose_notifications
from steersman_monitoring.settings import Settings, recorded

RESTART_S: Final = 60.0
LAB_REMEDY: Final = (
    "The monitoring host runs this machine's: leave out --monitoring, and use `steer monitoring install`"
)


@dataclass(frozen=True, slots=True, repr=False)
class Request:
    """The options that the user has given. `images` holds fields of Settings."""

    images: Mapping[str, Any]
    notify: tuple[str, ...] = ()
    alertmanager_config: str | None = None
    heartbeat_url: str | None = None

    @classmethod
    def of(cls, options: Mapping[str, Any], invoker: Invoker) -> Request:
        """Options take precedence over the user's variables, which sudo has removed from this process."""
        environment = invoker.environment
        variables = {
            "notify": tuple(environment.get("STEER_NOTIFY", "").split()),
            "heartbeat_url": environment.get("STEER_HEARTBEAT_URL") or None,
        }
        options = {**variables, **options}
        images = {name: value for name, value in options.items() if name.endswith("_image")}
        return cls(images, **{name: value for name, value in options.items() if name not in images})

    @property
    def sets_notifications(self) -> bool:
        return bool(self.notify) or self.alertmanager_config is not None or self.heartbeat_url is not None

    def notifications(self, installed: Notifications) -> Notifications:
        """Return the installed settings with the given ones in their place. Raises LabError."""
        try:
            return choose_notifications(installed, self.notify, self.alertmanager_config, self.heartbeat_url)
        except NotificationError as error:
            raise LabError(str(error)) from None


def check(request: Request) -> None:
    """Raise LabError for options that could not be applied, before a lab is created for them."""
    _check_alertmanager(request.notifications(Notifications()))


async def install(topology: Topology, request: Request, seconds: float | None, progress: Progress) -> Status | None:
    """Apply the options, and wait until each pod is ready or has failed. Raises LabError."""
    host = topology.monitoring
    assert host is not None
    try:
        async with cluster.connect(topology) as client:
            settings = await _settings(client, topology, host, request)
            await _give_host(topology, host, settings.notifications if settings else Notifications(), progress)
            if settings and (request.images or _differs(settings, await recorded(client))):
                for warning in await installation.install(client, settings):
                    progress(f"warning: {warning}")
            return await _verified(client, topology, seconds, progress)
    except (ApiError, NotificationError) as error:
        raise LabError(f"the lab and its Prometheus are up, but monitoring could not be installed: {error}") from None


def require_standby(request: Request, current: Status) -> None:
    """Raise LabError if notifications were asked for, and the failure of the monitoring host would send none."""
    if request.sets_notifications and any(part.name == standby.NAME and not part.ready for part in current.parts):
        raise LabError(
            "the lab is up and sends alerts, but none if the monitoring host fails: the standby is not ready"
        )


async def _settings(client: AsyncClient, topology: Topology, host: Host, request: Request) -> Settings | None:
    """Return the installation's settings, or None if a user has installed another Prometheus."""
    password = monitoring.directory(topology, host) / monitoring.GATEWAY_FILE
    if not password.exists():
        raise LabError(
            "an earlier version started this lab: to add Grafana, run `steer lab stop` and then this command"
        )
    current = await monitoring_host.current_settings(
        client, host.name, host.address, password.read_text(), grafana=True
    )
    if current is None:
        if request.sets_notifications or request.images:
            raise LabError(monitoring_host.OTHER_PROMETHEUS)
        return None
    return replace(current, notifications=request.notifications(current.notifications), **request.images)


def _differs(settings: Settings, saved: Mapping[str, Any]) -> bool:
    return not saved or replace(settings, **saved) != settings


async def _verified(
    client: AsyncClient, topology: Topology, seconds: float | None, progress: Progress
) -> Status | None:
    current = await installation.wait(client, seconds, progress)
    if current is None:
        return None
    current = await verification.check_installation(client, cluster.access(topology), current, progress)
    for warning in current.warnings:
        progress(f"warning: {warning}")
    return current


def _check_alertmanager(notifications: Notifications) -> None:
    if not notifications.enabled:
        return
    amtool = packages.find("amtool")
    if amtool is None or packages.find(monitoring_host.ALERTMANAGER) is None:
        raise LabError(
            "notifications from a lab's monitoring host need Debian's or Ubuntu's Alertmanager: run "
            f"`{packages.INSTALL['apt']} {monitoring_host.ALERTMANAGER}`. On other systems, leave out --monitoring, "
            "and use `steer monitoring install`"
        )
    try:
        versions.require(notifications, monitoring.alertmanager_version(), LAB_REMEDY)
    except NotificationError as error:
        raise LabError(str(error)) from None
    text = configuration.render(notifications)
    done = subprocess.run([amtool, "check-config"], input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        reason = (done.stdout.partition("FAILED:")[2] or done.stderr).strip()
        raise LabError(
            f"this machine's Alertmanager rejects the configuration: {secrecy.redact(reason, notifications)}"
        )


async def _give_host(topology: Topology, host: Host, notifications: Notifications, progress: Progress) -> None:
    """Write or delete Alertmanager's configuration. A host reads its list of services when it boots."""
    file = monitoring.directory(topology, host) / monitoring.ALERTMANAGER_FILE
    text = configuration.render(notifications) if notifications.enabled else ""
    is_running = "alertmanager" in hosts.services(topology, host)
    if text == (file.read_text() if file.exists() else "") and is_running == bool(text):
        return
    _check_alertmanager(notifications)
    if text:
        # The log of a failed delivery has the receiver's URL.
        (topology.host_directory(host) / "log" / "alertmanager.log").touch(0o600)
        write_atomically(
            file.with_name(monitoring.JOBS_FILE), json.dumps(monitoring_host.scrape_jobs(notifications)), 0o600
        )
        write_atomically(file, text, 0o600)
        for warning in versions.warnings(notifications, monitoring.alertmanager_version()):
            progress(f"warning: {warning}")
    else:
        file.unlink(missing_ok=True)
    progress("restarting the monitoring host with the new notification settings")
    hosts.kill(topology, host)
    cluster.start(topology, host)
    try:
        async with asyncio.timeout(patience(RESTART_S)):
            await monitoring.ready(topology)
    except TimeoutError:
        raise LabError(f"Prometheus has not started: see {topology.host_directory(host) / 'log'}") from None
