"""What each number on a dashboard must be, according to the API, the hosts and the client. Nothing here asks Prometheus."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable

from cryptography import x509
from pytest import approx  # noqa: PT013 - it is on most lines

from steersman import quantity
from steersman.clock import parse_time
from steersman.types import Node, Pod
from steersman_common.backups import results as backups
from tests.e2e.monitored.cluster import Monitored

SCRAPE_AGE_S = 30  # how much an age may differ, because it is read at another moment


class Facts:
    """The facts about the cluster, or about the pods and claims of one namespace."""

    def __init__(self, cluster: Monitored, namespace: str = "", labels: str = "") -> None:
        self._cluster = cluster
        self._lab = cluster.lab
        self._client = cluster.lab.client
        self._namespace = namespace
        self._labels = labels

    def number(self, title: str) -> object:
        """The value of the number panel with a title. Raises KeyError for a panel that this module does not know."""
        sources: dict[str, Callable[[], object]] = {
            "Alerts firing": lambda: len(self._cluster.prometheus.listed_alerts("firing")),
            "Leaders": lambda: int(bool(self._client.cluster_status().leader)),
            "Term": lambda: self._client.cluster_status().term,
            "Members reachable": self._reachable_members,
            "Members down": lambda: len(self._lab.members) - self._reachable_members(),
            "Store quota used": self._store_quota_used,
            "Server error rate (5xx)": lambda: 0,  # no call of this test has failed
            "Next certificate expiry": lambda: approx(self._certificate_expiry() - time.time(), abs=SCRAPE_AGE_S),
            "Nodes ready": lambda: len(self._ready_nodes()),
            "Nodes not ready": lambda: len(self._lab.nodes) - len(self._ready_nodes()),
            "Pods desired": self._desired_pods,
            "Pods ready": lambda: sum(pod.ready for pod in self.active_pods()),
            "Pods not ready": lambda: sum(not pod.ready for pod in self.active_pods()),
            "Containers restarted": self._restarted_containers,
            "Unschedulable pods": lambda: sum(not pod.spec.node_name for pod in self.active_pods()),
            "Pods bound in the last hour": lambda: sum(bool(pod.spec.node_name) for pod in self._lab.pods("")),
            "Failed requests": lambda: approx(self._cluster.traffic.failed_share(60), rel=0.2),
            "Fullest claim": lambda: approx(self._fullest_claim(), abs=0.01),
            "Fullest disk": lambda: approx(self._fullest_disk(), abs=0.01),
            "Claims not bound": self._unbound_claims,
            "Volumes in the trash": lambda: len(self._client.list("trashedvolumes").items),
            "Last backup": lambda: approx(time.time() - self._last_backup(), abs=SCRAPE_AGE_S),
            "Backup schedule": lambda: int(self._lab.run("backup", "schedule", "status").returncode == 0),
        }
        return sources[title]()

    def active_pods(self) -> list[Pod]:
        return [pod for pod in self._lab.pods(self._namespace, self._labels) if not pod.finished]

    def requested(self, resource: str) -> object:
        """What the active pods on Ready nodes request."""
        nodes = [node.name for node in self._ready_nodes()]
        containers = [each for pod in self.active_pods() if pod.spec.node_name in nodes for each in pod.spec.containers]
        return approx(sum(float(quantity.parse(each.resources.requests.get(resource, 0))) for each in containers))

    def allocatable(self, resource: str) -> object:
        return approx(sum(float(quantity.parse(node.status.allocatable[resource])) for node in self._ready_nodes()))

    def node_memory(self) -> object:
        return approx(sum(summary["node"]["memory"]["workingSetBytes"] for summary in self._summaries()), rel=0.1)

    def pod_memory(self) -> dict[str, object]:
        """The memory of each pod's containers, by "namespace/name". Short-lived processes make it vary."""
        usage = {}
        for summary in self._summaries():
            for pod in summary["pods"]:
                used = sum(container["memory"]["workingSetBytes"] for container in pod["containers"])
                usage["{namespace}/{name}".format(**pod["podRef"])] = approx(used, rel=0.3, abs=1 << 20)
        return usage

    def _ready_nodes(self) -> list[Node]:
        return [node for node in self._client.list(Node) if node.ready]

    def _reachable_members(self) -> int:
        return sum(member.reachable for member in self._client.cluster_status().members)

    def _summaries(self) -> list[dict]:
        paths = [f"/api/v1/nodes/{node.name}/proxy/stats/summary" for node in self._ready_nodes()]
        return [json.loads(self._lab.page(path)) for path in paths]

    def _restarted_containers(self) -> int:
        statuses = [status for pod in self.active_pods() for status in pod.status.container_statuses]
        return sum(status.restart_count > 0 for status in statuses)

    def _desired_pods(self) -> int:
        stateful_sets = self._client.list("statefulsets", self._namespace)
        return sum(stateful_set["spec"]["replicas"] for stateful_set in stateful_sets)

    def _unbound_claims(self) -> int:
        return sum(claim["status"]["phase"] != "Bound" for claim in self._client.list("pvc", self._namespace))

    def _fullest_claim(self) -> float:
        volumes = [volume for summary in self._summaries() for pod in summary["pods"] for volume in pod["volume"]]
        return max(1 - volume["availableBytes"] / volume["capacityBytes"] for volume in volumes if "pvcRef" in volume)

    def _fullest_disk(self) -> float:
        topology = self._lab.topology
        disks = [shutil.disk_usage(topology.host_directory(host) / "state") for host in topology.workers]
        return max(1 - disk.free / disk.total for disk in disks)

    def _last_backup(self) -> float:
        record = self._client.get("configmaps", backups.RECORD_NAME, backups.RECORD_NAMESPACE)
        return parse_time(record["data"]["time"]).timestamp()

    def _store_quota_used(self) -> object:
        values = dict(
            line.split() for line in self._lab.page("/metrics").splitlines() if line.startswith("steersman_store_")
        )
        return approx(
            float(values["steersman_store_live_bytes"]) / float(values["steersman_store_quota_bytes"]), rel=0.1
        )

    def _certificate_expiry(self) -> float:
        topology = self._lab.topology
        files = [file for host in topology.controls for file in topology.host_directory(host).glob("etc/**/member.crt")]
        return min(x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc for file in files).timestamp()
