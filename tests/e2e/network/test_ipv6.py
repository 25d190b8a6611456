"""Dual-stack and IPv6-only labs, and an IPv4 lab that becomes dual stack."""

from __future__ import annotations

import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from steersman.types import Node, Service
from steersman_common.network import mesh
from steersman_common.network.ipfamilies import host_port
from tests.e2e import labs
from tests.e2e.network.mesh import check_mesh
from tests.e2e.raised import Lab, deployment, eventually, pod, service

pytestmark = pytest.mark.release

NAMESPACE = "default"


@pytest.fixture(scope="module", params=["dual", "ipv6"])
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    members = 3 if request.param == "ipv6" else 1
    with labs.raised("v", members, 2, tmp_path_factory.mktemp("lab"), "--ip-family", request.param) as lab:
        yield lab


def deploy(lab: Lab, namespace: str, **spec: object) -> Service:
    """Start a client on the first node, and the Service `web` with a pod on the second."""
    web = service("web")
    web["spec"] |= {"ipFamilyPolicy": "PreferDualStack", **spec}
    servers = deployment("web", 1, nodeSelector={"kubernetes.io/hostname": lab.nodes[1]})
    lab.apply(web, servers, pod("client", node=lab.nodes[0]), namespace=namespace)
    lab.wait_ready(namespace, "client")
    lab.wait_count(namespace, "app=web", 1)
    return lab.client.get(Service, "web", namespace)


def answers(lab: Lab, namespace: str, address: str, port: int = 80, client: str = "client") -> bool:
    return "says web" in lab.in_pod(
        namespace, client, f"timeout 2 wget -qO- 'http://{host_port(address, port)}/' || true"
    )


def wait_for(lab: Lab, namespace: str, *addresses: str, port: int = 80, client: str = "client") -> None:
    for address in addresses:
        eventually(
            lambda address=address: answers(lab, namespace, address, port, client), f"{address} answers {client}"
        )


def test_services_ingresses_and_policies(lab: Lab, namespace: str) -> None:
    web = deploy(lab, namespace, type="LoadBalancer")
    node = lab.client.get(Node, lab.nodes[0])
    (client,) = lab.wait_ready(namespace, "client")
    assert ":" in web.spec.cluster_ips[-1]
    assert len(client.status.pod_ips) == len(node.internal_ips) == len(web.spec.cluster_ips)
    assert client.status.pod_ips[-1].ip in lab.in_pod(namespace, "client", "cat /etc/hosts")
    # This comes first, because each request makes the pod log an error about its missing store, which `why` would explain.
    why = ("why", "service/web", "--from", "pod/client", "-n", namespace)
    eventually(lambda: web.spec.cluster_ips[-1] in lab.steer(*why), "steer why checks the IPv6 address")
    wait_for(lab, namespace, "web", *web.spec.cluster_ips)
    wait_for(lab, namespace, *node.internal_ips, port=web.spec.ports[0].node_port)
    lab.in_pod(namespace, "client", "nc -w 5 $KUBERNETES_SERVICE_HOST 443 </dev/null")
    balancer = lab.wait(Service, "web", lambda web: bool(web.status.load_balancer.ingress), namespace)

    def is_published(address: str) -> bool:
        with suppress(OSError):
            return b"says web" in urllib.request.urlopen(f"http://{address}/", timeout=2).read()
        return False

    eventually(lambda: is_published(balancer.status.load_balancer.ingress[0].ip), "the machine reaches the Service")
    lab.steer("create", "ingress", "web", "-n", namespace, "--default-backend", "web:80")
    wait_for(lab, namespace, *node.internal_ips)
    eventually(lambda: is_published(lab.topology.node_port_address), "the machine reaches the Ingress")

    spec = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"friend": "yes"}}}]}]}
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": spec}
    lab.apply(policy, namespace=namespace)
    eventually(lambda: not any(answers(lab, namespace, ip) for ip in web.spec.cluster_ips), "the policy denies")
    lab.steer("label", "pod", "client", "friend=yes", "-n", namespace)
    lab.kill_process(lab.nodes[1], "node")
    lab.settle()
    wait_for(lab, namespace, *web.spec.cluster_ips)


@pytest.mark.parametrize("spec", [{}, {"ipFamilies": ["IPv6"]}], ids=["default", "six-first"])
def test_the_strict_mesh(lab: Lab, namespace: str, spec: dict[str, object]) -> None:
    web = deploy(lab, namespace, **spec)
    (server,) = lab.pods(namespace, "app=web")
    lab.steer("label", "service", "web", f"{mesh.LABEL}={mesh.STRICT}", "-n", namespace)
    eventually(lambda: all(node.condition("MeshReady") for node in lab.client.list(Node)), "the proxies listen")
    eventually(
        lambda: not any(answers(lab, namespace, entry.ip, 8080) for entry in server.status.pod_ips), "only the mesh"
    )
    for client in ("client", server.name):
        wait_for(lab, namespace, *web.spec.cluster_ips, client=client)


def test_the_mesh_works_as_with_ipv4(lab: Lab, namespace: str) -> None:
    check_mesh(lab, namespace)


def test_a_running_cluster_becomes_dual_stack(tmp_path: Path) -> None:
    with labs.raised("w", 1, 2, tmp_path) as lab:
        web = deploy(lab, NAMESPACE)
        before = lab.pods(NAMESPACE)
        assert "fd00:10:244:1::/64" in lab.steer("cluster", "enable-ipv6", "--yes")
        assert answers(lab, NAMESPACE, "web")
        assert [pod.status for pod in lab.pods(NAMESPACE)] == [pod.status for pod in before]
        assert lab.client.get(Service, "web", NAMESPACE).spec == web.spec

        lab.steer("delete", "pods", "--all", "--grace-period=1")
        web = deploy(lab, NAMESPACE, ipFamilyPolicy="RequireDualStack")
        assert web.spec.ip_families == ("IPv4", "IPv6")
        wait_for(lab, NAMESPACE, *web.spec.cluster_ips)
        assert "fd00:10:96::/112" in lab.steer("get", "servicecidrs")
        lab.settle()
