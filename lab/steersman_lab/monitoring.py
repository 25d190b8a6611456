"""A lab's monitoring host: runs Debian's Prometheus, which discovers its targets through the control plane.

The scrape configuration and the rules come from `monitoring/prometheus`, as on installed clusters. The host reaches the
members through the balancer, under the name `kubernetes`, with its own client certificate. Pods and members read
Prometheus through `steersman_monitoring.gateway`. The host runs Alertmanager if its disk has a configuration for it.
"""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import files
from steersman_lab.topology import PROMETHEUS_PORT, Host, LabError, Topology
from steersman_monitoring import gateway
from steersman_monitoring import host as monitoring_host
from steersman_monitoring.alertmanager import configuration as alertmanager
from steersman_monitoring.alertmanager import versions
from steersman_monitoring.prometheus import configuration

SOURCE: Final = configuration.DIRECTORY
HOME: Final = "/etc/steersman/prometheus"
METRICS: Final = "/etc/steersman/autoscaler.yaml"  # on control hosts that an earlier version has started
SCRAPE_INTERVAL: Final = "5s"  # shorter than on installed clusters, so that graphs appear quickly
SERVER: Final = (
    "prometheus",
    f"--config.file={HOME}/prometheus.yml",
    "--storage.tsdb.path=/var/lib/steersman/prometheus",
    "--storage.tsdb.retention.size=1GB",
    f"--web.listen-address=0.0.0.0:{PROMETHEUS_PORT}",
    "--log.level=warn",
)
ALERTMANAGER_FILE: Final = "alertmanager.yml"  # in HOME
JOBS_FILE: Final = "alertmanager-jobs.json"  # in HOME: Prometheus' scrape jobs for that configuration
ALERTMANAGER_STORAGE: Final = "/var/lib/steersman/alertmanager"
ALERTMANAGER: Final = (
    monitoring_host.ALERTMANAGER,
    f"--config.file={HOME}/{ALERTMANAGER_FILE}",
    f"--storage.path={ALERTMANAGER_STORAGE}",
)
SUPERVISION: Final = {
    "alertmanager": {"part_of": "prometheus", "volatile": [f"{ALERTMANAGER_STORAGE}/{alertmanager.NOTIFICATION_LOG}"]}
}
GATEWAY_FILE: Final = Path(gateway.LAB_FILE).name  # in HOME
GROUPS: Final = ("system:monitoring",)
POLL_S: Final = 0.05


def directory(topology: Topology, host: Host) -> Path:
    """Return the path of the host's HOME on this machine."""
    return topology.host_directory(host) / "etc" / "prometheus"


def servers(topology: Topology, host: Host) -> dict[str, tuple[str, ...]]:
    """Return the command lines of Prometheus and, if there are receivers, of Alertmanager."""
    if not (directory(topology, host) / ALERTMANAGER_FILE).exists():
        return {"prometheus": SERVER}
    return {
        "prometheus": (*SERVER, *alertmanager.PROMETHEUS_FLAGS),
        "alertmanager": (*ALERTMANAGER, *monitoring_host.alertmanager_flags(alertmanager_version())),
    }


def alertmanager_version() -> versions.Version | None:
    """Return the version of this machine's Alertmanager."""
    program = shutil.which(monitoring_host.ALERTMANAGER)
    return versions.parse(_version_text(program)) if program else None


def make_pki(topology: Topology, host: Host) -> None:
    """Issue the client certificate of the user `prometheus`, in the group `system:monitoring`."""
    folder = directory(topology, host) / "pki"
    authority = topology.directory / "pki"
    files.create_user(folder, authority, "prometheus", GROUPS, SystemClock())
    shutil.copy(authority / "ca.crt", folder)


def configure(etc: Path) -> None:
    """Write the Prometheus configuration to the host's directory."""
    folder = etc / "prometheus"
    text = configuration.render(SCRAPE_INTERVAL, _major_version())
    if (folder / ALERTMANAGER_FILE).exists():
        jobs = json.loads((folder / JOBS_FILE).read_text()) if (folder / JOBS_FILE).exists() else []
        text = monitoring_host.with_alertmanager(text, jobs)
    (folder / "prometheus.yml").write_text(text)
    if not (folder / GATEWAY_FILE).exists():
        write_atomically(folder / GATEWAY_FILE, SystemEntropy().token(32), mode=0o600)
    shutil.copytree(SOURCE / "rules", folder / "rules", dirs_exist_ok=True)


def _version_text(program: str) -> str:
    done = subprocess.run([program, "--version"], capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def _major_version() -> int:
    version = re.search(r"version v?(\d+)", _version_text(SERVER[0]))
    return int(version[1]) if version else 2


async def allow(client: AsyncClient) -> None:
    """Let Prometheus read the metrics of agents and pods. Raises LabError."""
    for result in await client.apply((SOURCE / "access.yaml").read_text()):
        if result.error is not None:
            raise LabError(f"cannot create the RBAC rules for Prometheus: {result.error}")


async def ready(topology: Topology) -> None:
    """Wait until Prometheus answers."""
    import aiohttp  # noqa: PLC0415 - this import would be a quarter of every lab command's start-up time

    async with aiohttp.ClientSession() as session:
        while True:
            try:
                async with session.get(f"http://127.0.0.1:{topology.prometheus_port}/-/ready") as answer:
                    if answer.status == 200:
                        return
            except aiohttp.ClientError:
                pass
            await asyncio.sleep(POLL_S)
