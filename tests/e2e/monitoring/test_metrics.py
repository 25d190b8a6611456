"""What is measured: through any member, after a change of leaders, and in sums that agree."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.e2e.raised import Lab, eventually, pod
from tests.peers.kubectl.versions import newest

pytestmark = pytest.mark.three_members

KUBECTL = newest().path
Read = Callable[[str, str], str]  # member, path
MEASURED = "/apis/metrics.k8s.io/v1beta1"


@pytest.fixture
def at_member(lab: Lab, tmp_path: Path) -> Read:
    """Read a path through one member's own door."""
    kubeconfig = tmp_path / "kubeconfig"
    shutil.copy(lab.topology.kubeconfig, kubeconfig)

    def read(member: str, path: str) -> str:
        server = f"https://{lab.topology.host(member).address}:6443"
        return lab.on(member, f"{KUBECTL} --kubeconfig {kubeconfig} --server {server} get --raw '{path}'")

    return read


def series(text: str) -> dict[str, list[tuple[dict[str, str], float]]]:
    found: dict[str, list[tuple[dict[str, str], float]]] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            found.setdefault(sample.name, []).append((sample.labels, sample.value))
    return found


def cpu(quantity: str) -> float:
    """Cores."""
    return int(quantity.removesuffix("n")) / 1e9


@pytest.mark.release
def test_every_member_reports_the_same_and_sums_agree(lab: Lab, namespace: str, at_member: Read) -> None:
    limits = {"resources": {"limits": {"cpu": "150m", "memory": "64Mi"}}}
    lab.apply(pod("burner", "while :; do :; done", container=limits), namespace=namespace)
    (burner,) = lab.wait_ready(namespace, "burner")
    node = burner.spec.node_name
    for member in lab.members:

        def reports_usage(member: str = member) -> bool:
            pods = json.loads(at_member(member, f"{MEASURED}/namespaces/{namespace}/pods"))["items"]
            used = sum(cpu(part["usage"]["cpu"]) for one in pods for part in one["containers"])
            whole = cpu(json.loads(at_member(member, f"{MEASURED}/nodes/{node}"))["usage"]["cpu"])
            return 0.02 < used < 0.2 and whole > used * 0.9

        eventually(reports_usage, f"{member} reports the burner's CPU, and a node that uses no less", every=1)
        summary = json.loads(at_member(member, f"/api/v1/nodes/{node}/proxy/stats/summary"))
        (mine,) = [one for one in summary["pods"] if one["podRef"]["namespace"] == namespace]
        parts = sum(part["cpu"]["usageCoreNanoSeconds"] for part in mine["containers"])
        assert parts == pytest.approx(mine["cpu"]["usageCoreNanoSeconds"], rel=0.1)
        found = series(at_member(member, f"/api/v1/nodes/{node}/proxy/metrics/cadvisor"))
        received = [v for where, v in found["container_network_receive_bytes_total"] if where["pod"] == "burner"]
        assert len(received) == 1, "one interface of one pod"
        state = series(at_member(member, "/metrics/state"))
        running = {
            where["phase"]: value
            for where, value in state["kube_pod_status_phase"]
            if (where["namespace"], where["pod"]) == (namespace, "burner")
        }
        assert running["Running"] == 1
        assert {where["node"] for where, _ in state["kube_node_info"]} == set(lab.nodes)


@pytest.mark.release
def test_a_new_leader_knows_what_is_used(lab: Lab, namespace: str, at_member: Read) -> None:
    lab.apply(pod("web", "sleep 3600"), namespace=namespace)
    lab.wait_ready(namespace, "web")
    member = lab.members[0]

    def names() -> set[str]:
        return {one["metadata"]["name"] for one in json.loads(at_member(member, f"{MEASURED}/nodes"))["items"]}

    eventually(lambda: names() == set(lab.nodes), "all nodes measured")
    before = lab.client.cluster_status()
    lab.steer("cluster", "transfer-leader", next(name for name in lab.members if name != before.leader))
    # On a busy machine the old one may be elected again at once: it starts over, too.
    eventually(lambda: lab.client.cluster_status().term > before.term, "another term")
    eventually(lambda: names() == set(lab.nodes), "all nodes reported by the new leader")


def test_pages_need_a_right_and_nodes_open_only_the_ports_of_kubernetes(lab: Lab, at_member: Read) -> None:
    node, member = lab.nodes[0], lab.members[0]
    assert at_member(member, f"/api/v1/nodes/{node}/proxy/healthz") == "ok"
    assert "kubeletconfig" in json.loads(at_member(member, f"/api/v1/nodes/{node}/proxy/configz"))
    pods = json.loads(at_member(member, f"/api/v1/nodes/{node}/proxy/pods"))
    assert all(one["spec"]["nodeName"] == node for one in pods["items"])
    listening = [line.split()[3] for line in lab.on(node, "ss -Hltn").splitlines()]
    exposed = {address for address in listening if not address.startswith(("127.", "[::1]", "10.96."))}
    assert exposed == {"0.0.0.0:10250", "*:10256"}
    assert "127.0.0.1:9100" not in listening, "node-exporter needs it"
    argv = [KUBECTL, "--kubeconfig", str(lab.topology.kubeconfig), "--as", "nobody", "get", "--raw"]
    refused = subprocess.run(
        [*argv, f"/api/v1/nodes/{node}/proxy/metrics"], capture_output=True, text=True, check=False
    )
    assert refused.returncode == 1
    assert 'cannot get resource "nodes/proxy"' in refused.stderr


@pytest.mark.release
def test_add_ons_find_the_kubelets_api_logs_and_volumes(lab: Lab, namespace: str) -> None:
    lab.apply(pod("talker", "echo hello; sleep 3600"), namespace=namespace)
    (talker,) = lab.wait_ready(namespace, "talker")
    node = talker.spec.node_name
    port = lab.client.get("nodes", node)["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"]
    account = f"$(echo /var/lib/kubelet/pods/{talker.uid}/volumes/kubernetes.io~projected/*)"
    url = f"https://{lab.topology.host(node).address}:{port}/pods"
    request = f'curl -s --cacert {account}/ca.crt -H "Authorization: Bearer $(cat {account}/token)" {url}'
    refusal = f"Forbidden (user=system:serviceaccount:{namespace}:default,"
    eventually(lambda: refusal in lab.on(node, request, check=False), "the verified node refuses a team's token")
    logs = f"/var/log/containers/talker_{namespace}_*.log"
    eventually(lambda: lab.on(node, f"cat {logs}", check=False).endswith(" stdout F hello\n"), "the log is linked")
    lab.steer("delete", "pod", "talker", "-n", namespace, "--grace-period", "1")
    leftovers = f"ls -d {logs} /var/lib/kubelet/pods/{talker.uid}"
    eventually(lambda: not lab.on(node, leftovers, check=False), "the link and the volumes are gone")
