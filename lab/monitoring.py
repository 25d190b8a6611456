"""A lab's monitoring host: runs Debian's Prometheus, which discovers its targets through the control plane.

What it scrapes, its rules and the queries of the autoscaler are the files of `monitoring/prometheus`, which a cluster
of machines gets, too. The host reaches the members by way of the balancer, under the name `kubernetes`, and shows a
certificate of its own.
"""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import Final

from control.ca import files
from lab.topology import PROMETHEUS_PORT, Host, LabError, Topology
from steersman.client import AsyncClient
from steersman.clock import SystemClock

SOURCE: Final = Path(__file__).parents[1] / "monitoring" / "prometheus"
HOME: Final = "/etc/steersman/prometheus"
METRICS: Final = "/etc/steersman/autoscaler.yaml"  # on control hosts
SCRAPE_INTERVAL: Final = "5s"  # something to see at once; machines are asked less often
SERVER: Final = (
    "prometheus",
    f"--config.file={HOME}/prometheus.yml",
    "--storage.tsdb.path=/var/lib/steersman/prometheus",
    "--storage.tsdb.retention.size=1GB",
    f"--web.listen-address=0.0.0.0:{PROMETHEUS_PORT}",
    "--log.level=warn",
)
GROUPS: Final = ("system:monitoring",)
POLL_S: Final = 0.05


def make_pki(topology: Topology, host: Host) -> None:
    """The certificate by which Prometheus is known: of the user `prometheus`, in the group `system:monitoring`."""
    folder = topology.host_directory(host) / "etc" / "prometheus" / "pki"
    authority = topology.directory / "pki"
    files.create_user(folder, authority, "prometheus", GROUPS, SystemClock())
    shutil.copy(authority / "ca.crt", folder)


def configure(etc: Path) -> None:
    """Write what Prometheus reads into the host's directory."""
    folder = etc / "prometheus"
    text = (SOURCE / "prometheus.yml.j2").read_text().replace("{{ steersman_scrape_interval }}", SCRAPE_INTERVAL)
    (folder / "prometheus.yml").write_text(text)
    shutil.copytree(SOURCE / "rules", folder / "rules", dirs_exist_ok=True)


def configure_member(etc: Path) -> None:
    """Configure which Prometheus queries a control host's autoscaler may use."""
    shutil.copy(SOURCE / Path(METRICS).name, etc)


async def allow(client: AsyncClient) -> None:
    """Let Prometheus read the metrics of agents and pods. Raises LabError."""
    for result in await client.apply((SOURCE / "access.yaml").read_text()):
        if result.error is not None:
            raise LabError(f"cannot create the RBAC rules for Prometheus: {result.error}")


async def ready(topology: Topology) -> None:
    """Wait until Prometheus answers."""
    import aiohttp  # noqa: PLC0415 - a quarter of the time that any command of the lab needs to start

    async with aiohttp.ClientSession() as session:
        while True:
            try:
                async with session.get(f"http://127.0.0.1:{topology.prometheus_port}/-/ready") as answer:
                    if answer.status == 200:
                        return
            except aiohttp.ClientError:
                pass
            await asyncio.sleep(POLL_S)
