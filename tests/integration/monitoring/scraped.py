"""Runs a real Prometheus with Steersman's configuration against a stand-in for the control plane.

The stand-in serves the pages that members and agents render for the given objects. Each pod's endpoint answers with one
series, whose label `url` tells the endpoint.
"""

from __future__ import annotations

import datetime as dt
import json
import re
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import yaml

from steersman_control.insight.targets import Objects, groups
from steersman_monitoring.prometheus import configuration
from steersman_net.plan import BRIDGE, TUNNEL, pod_link
from steersman_node.metrics import cadvisor, resource
from steersman_node.metrics.cgroups import Cgroup
from steersman_node.metrics.host import Filesystem, Interface
from steersman_node.metrics.usage import ContainerReading, NodeReading, PodReading, Readings
from steersman_node.runtime.interface import Container, ContainerKey
from tests.e2e.monitored.prometheus import Prometheus
from tests.integration.monitoring.promtool import ROOT
from tests.support.patience import wait_until
from tests.support.ports import free_ports

VERSION_3 = ROOT / ".tools" / "prometheus" / "usr" / "bin" / "prometheus"
PROGRAMS = {2: "prometheus", 3: VERSION_3}
CONTAINER_BYTES = 1 << 20
POD_RECEIVED_BYTES = 1000


def readings() -> Readings:
    """A node with one pod of two containers. The pod's traffic passes four interfaces of the node."""
    at = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    containers = []
    for name in ("main", "side"):
        container = Container(name, ContainerKey("u1", "shop", "web", name), "web:v1", "", "", 42, at)
        containers.append(ContainerReading(container, f"/podu1/{name}", Cgroup(memory_usage=CONTAINER_BYTES)))
    traffic = (POD_RECEIVED_BYTES, 1, 0, 0, 0, 0, 0, 0)
    cgroup = Cgroup(memory_usage=2 * CONTAINER_BYTES)
    pod = PodReading("u1", "shop", "web", "/podu1", cgroup, at, (Interface("eth0", *traffic),), containers)
    interfaces = [Interface(name, *traffic) for name in ("eth0", TUNNEL, BRIDGE, pod_link("u1"))]
    return Readings(at, NodeReading("/", Cgroup(), interfaces, Filesystem(1, 1), 1 << 30, 0, 2, at), (pod,))


def page(objects: Objects, path: str, *, released: bool) -> str:
    """With `released`, targets lack the labels that members of the previous release do not have."""
    if path.startswith("/metrics/targets/"):
        return json.dumps(groups(path.rpartition("/")[2], objects)).replace(
            "__meta_steersman_", "__meta_unknown_" if released else "__meta_steersman_"
        )
    if endpoint := re.fullmatch(r"/api/v1/namespaces/shop/pods/http:([^/]+)/proxy(.*)", path):
        return f'http_requests_total{{url="{endpoint[1]}{endpoint[2]}"}} 7\n'
    if path.endswith("/cadvisor"):
        return cadvisor.render(readings(), {})
    return resource.render(readings()) if path.endswith("/resource") else ""


class _Handler(BaseHTTPRequestHandler):
    def __init__(self, render: Callable[[str], str], *arguments: object) -> None:
        self._render = render
        super().__init__(*arguments)

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json" if "/targets/" in self.path else "text/plain")
        self.end_headers()
        self.wfile.write(self._render(self.path).encode())

    def log_message(self, *_: object) -> None:
        pass


def local_configuration(version: int, control_plane: str, own_address: str) -> str:
    text = configuration.render("1s", version).replace("https://", "http://")
    config = yaml.safe_load(text.replace("kubernetes:6443", control_plane).replace("localhost:9090", own_address))
    del config["rule_files"]
    for job in config["scrape_configs"]:
        job["scheme"] = "http"
        for client in (job, *job.get("http_sd_configs", ())):
            client.pop("tls_config", None)
    return yaml.safe_dump(config)


@contextmanager
def scraping(directory: Path, objects: Objects, version: int, *, released: bool = False) -> Iterator[Prometheus]:
    """Yield a Prometheus that has scraped each of its targets."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(_Handler, partial(page, objects, released=released)))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    address = f"127.0.0.1:{free_ports(1)[0]}"
    (directory / "prometheus.yml").write_text(local_configuration(version, f"127.0.0.1:{server.server_port}", address))
    command = [
        PROGRAMS[version],
        f"--config.file={directory / 'prometheus.yml'}",
        f"--storage.tsdb.path={directory / 'data'}",
        f"--web.listen-address={address}",
        "--log.level=warn",
    ]
    prometheus = Prometheus(f"http://{address}")

    def has_scraped() -> bool:
        try:
            targets = prometheus.get("targets", state="active")["activeTargets"]
            succeeded = prometheus.instant("max_over_time(up[5m]) == 1")
        except AssertionError:
            return False
        pools = {target["scrapePool"] for target in targets}
        return pools >= {"pods", "services", "cadvisor", "resource"} and len(succeeded) >= _distinct(targets)

    with subprocess.Popen(command) as process:
        try:
            wait_until(has_scraped, "Prometheus has scraped every target")
            yield prometheus
        finally:
            process.kill()
            server.shutdown()
            server.server_close()


def _distinct(targets: list[dict[str, dict[str, str]]]) -> int:
    """Count the series `up` of these targets. Targets that differ only in their path share one."""
    return len({frozenset(target["labels"].items()) for target in targets})
