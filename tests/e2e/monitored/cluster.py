"""A lab with applications, traffic and backups, in which `steer monitoring install` runs a real Prometheus 3.

No registry has a Grafana server for tests. Its stand-in is a reverse proxy, so a test reads Prometheus as a user does:
at the address that the command printed, through Grafana's pod and Prometheus' Service.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

from steersman.types import Pod
from steersman_lab import cluster, images, registry_images
from steersman_lab.restrictions import BACKUP_DIRECTORY
from steersman_monitoring.manifests import GRAFANA_IMAGE, NAMESPACE, PROMETHEUS_IMAGE
from tests.e2e.advice import filled
from tests.e2e.labs import raised
from tests.e2e.monitored import applications, dashboards
from tests.e2e.monitored.applications import BLOG, SHOP
from tests.e2e.monitored.dashboards import Dashboards
from tests.e2e.monitored.programs import prometheus_image
from tests.e2e.monitored.prometheus import Prometheus
from tests.e2e.monitored.traffic import Traffic
from tests.e2e.raised import Lab, eventually

WARM_UP_S = 75  # a rate over one minute is right when Prometheus has seen the traffic for that long
# Serves one connection: answers Grafana's health checks, and passes anything else to Prometheus.
# It uses tee, because busybox' cat locks the pipe while it waits for the socket.
RELAY = rf"""#!/bin/sh
read -r request
case $request in
*/health\ *)
    while read -r header && [ ${{#header}} -gt 1 ]; do :; done
    printf 'HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{{}}' ;;
*)
    {{ printf '%s\n' "$request"; tee; }} | nc prometheus.{NAMESPACE}.svc 9090 ;;
esac
"""


@dataclass(frozen=True, slots=True)
class Monitored:
    """`spare_node` runs the namespace `blog`. The other node runs `shop`, and has Prometheus' data."""

    lab: Lab
    prometheus: Prometheus
    dashboards: Dashboards
    traffic: Traffic
    spare_node: str
    repository: Path

    def wait_until_quiet(self) -> None:
        """Wait until no alert is pending or firing, and the home dashboard shows no problem."""

        def is_quiet() -> bool:
            alerts, alarms = self.prometheus.alerts(), self.dashboards.alarms()
            assert not alerts, alerts
            assert not alarms, alarms
            return True

        eventually(is_quiet, "the alerts and the home dashboard show a healthy cluster", every=3)


@contextmanager
def monitored(directory: Path, members: int = 3) -> Iterator[Monitored]:
    with ExitStack() as stack:
        lab = stack.enter_context(raised("m", members, 2, directory, "--offline"))
        repository = BACKUP_DIRECTORY / lab.topology.name
        stack.callback(shutil.rmtree, repository, ignore_errors=True)
        _schedule_backups(lab, repository)
        prometheus = _install(lab)
        _wait_for_first_scrapes(prometheus, members, len(lab.nodes))
        (server,) = lab.ready_pods(NAMESPACE, "app.kubernetes.io/name=prometheus")
        (spare_node,) = set(lab.nodes) - {server.spec.node_name}
        traffic = _deploy(lab, {SHOP: server.spec.node_name, BLOG: spare_node})
        stack.enter_context(traffic.running())
        shown = stack.enter_context(dashboards.opened(prometheus))
        _trash_a_volume(lab)
        history = f'envoy_vhost_route_upstream_rq{{envoy_response_code="200"}} offset {WARM_UP_S}s'
        eventually(lambda: prometheus.instant(history), "Prometheus has seen a minute of traffic", every=3)
        scaling = (
            'kube_horizontalpodautoscaler_status_condition{condition="ScalingActive", status="true"} offset 1m == 1'
        )
        eventually(lambda: prometheus.instant(scaling), "the autoscaler has had metrics for a minute", every=3)
        yield Monitored(lab, prometheus, shown, traffic, spare_node, repository)


def _schedule_backups(lab: Lab, repository: Path) -> None:
    lab.environment |= {"RESTIC_REPOSITORY": str(repository), "RESTIC_PASSWORD": "only a test"}
    lab.steer("backup", "schedule", "set", "@yearly", "--keep", "1")


def _install(lab: Lab) -> Prometheus:
    samples = {PROMETHEUS_IMAGE: prometheus_image(), GRAFANA_IMAGE: _grafana_stand_in()}
    registry_images.push_missing(cluster.access(lab.topology), samples)
    status = json.loads(lab.steer(*filled("why: steer monitoring install"), "-o", "json"))
    return Prometheus(status["url"])


def _wait_for_first_scrapes(prometheus: Prometheus, members: int, nodes: int) -> None:
    """Wait until Prometheus has a sample of each member and agent.

    A rate leaves out what happened before the first sample. The applications' pods are the only ones that start, so
    the latency panels of scheduling and of pod starts would otherwise stay empty.
    """

    def are_scraped() -> bool:
        assert len(prometheus.instant('up{job="apiserver"} == 1')) == members
        assert len(prometheus.instant('up{job="kubelet", metrics_path="/metrics"} == 1')) == nodes
        return True

    eventually(are_scraped, "Prometheus has scraped every member and agent", every=1)


def _grafana_stand_in() -> images.BuiltImage:
    files = [images.File("/bin/relay", RELAY.encode(), 0o755)]
    start = "trap exit TERM; nc -ll -p 3000 -e /bin/relay & wait"
    return images.build([images.busybox_files(), files], entrypoint=("sh", "-c", start), env=("PATH=/bin",))


def _deploy(lab: Lab, nodes: dict[str, str]) -> Traffic:
    """Start an application in each namespace, and return its client."""
    lab.apply(applications.priority_class())
    for namespace, node in nodes.items():
        lab.apply(applications.document("v1", "Namespace", namespace))
        lab.apply(*applications.application(namespace, node), namespace=namespace)
    lab.apply(*applications.extras(), namespace=SHOP)
    lab.apply(*applications.discarded(), namespace=BLOG)
    for namespace in nodes:
        lab.wait_count(namespace, "app=db", 1)
        lab.wait_count(namespace, "app=web", 2)

    def addresses() -> list[dict[str, str]]:
        return lab.client.get("ingresses", "web", SHOP).get("status", {}).get("loadBalancer", {}).get("ingress", [])

    address = eventually(addresses, "the Ingress has an address")[0]["ip"]
    assert ip_address(address).is_loopback
    hosts = [applications.host_of(namespace) for namespace in nodes]
    traffic = Traffic(address, hosts)
    eventually(lambda: all(map(traffic.succeeds, hosts)), "both routes answer", every=1)
    return traffic


def _trash_a_volume(lab: Lab) -> None:
    lab.wait(Pod, "old", lambda pod: pod.status.phase == "Succeeded", BLOG)
    lab.steer("delete", "-n", BLOG, "pod/old", "pvc/old")
    eventually(lambda: lab.client.list("trashedvolumes").items, "the volume is in the trash", every=1)
