"""Services for this machine, and who may not come in."""

from __future__ import annotations

import socket
import urllib.request

import pytest

from steersman.types import Service
from tests.e2e.raised import Lab, deployment, eventually, pod, service
from tests.support.patience import PATIENCE_S


def page(address: str, port: int) -> str:
    with urllib.request.urlopen(f"http://{address}:{port}/", timeout=PATIENCE_S) as answer:
        return answer.read().decode()


def test_a_load_balancer_and_its_node_port_answer_on_this_machine(lab: Lab, namespace: str) -> None:
    balanced = service("web")
    balanced["spec"]["type"] = "LoadBalancer"
    lab.apply(balanced, deployment("web", 2), namespace=namespace)
    lab.wait_count(namespace, "app=web", 2)

    def published() -> Service | None:
        found = lab.client.get(Service, "web", namespace)
        return found if found.status.load_balancer.ingress else None

    found = eventually(published, "it has an address")
    (ingress,) = found.status.load_balancer.ingress
    (port,) = found.spec.ports
    assert ingress.ip in lab.run("get", "service", "web", "-n", namespace).stdout

    def answers(address: str, number: int) -> bool:
        try:
            return "says web-" in page(address, number)
        except OSError:
            return False

    eventually(lambda: answers(ingress.ip, port.port), "the load balancer answers")
    eventually(lambda: answers(ingress.ip.rpartition(".")[0] + ".1", port.node_port), "the node port answers")
    from_pod = ("exec", "-n", namespace, "deploy/web", "--", "wget", "-qO-", f"http://{ingress.ip}:{port.port}/")
    eventually(lambda: "says web-" in lab.run(*from_pod).stdout, "a pod reaches the same address")
    lab.run("delete", "service", "web", "-n", namespace)

    def closed() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((ingress.ip, port.port)) != 0

    eventually(closed, "nobody listens there any more")


@pytest.mark.release
def test_a_network_policy_lets_in_whom_it_names_wherever_they_run(lab: Lab, namespace: str) -> None:
    lab.apply(service("web"), deployment("web", 2), namespace=namespace)
    lab.wait_count(namespace, "app=web", 2)
    clients = [f"{role}-{node}" for role in ("friend", "stranger") for node in lab.nodes]
    for name in clients:
        role, _, node = name.partition("-")
        client = pod(name, node=node)
        client["metadata"]["labels"] = {"role": role}
        lab.apply(client, namespace=namespace)
    lab.wait_ready(namespace, *clients)

    def answered(name: str) -> bool:
        return "says" in lab.in_pod(namespace, name, "timeout 2 wget -q -O - http://web/ | head -n 1; true")

    for name in clients:
        eventually(lambda name=name: answered(name), f"{name} reaches the Service")
    lab.apply(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "friends"},
            "spec": {
                "podSelector": {"matchLabels": {"app": "web"}},
                "ingress": [{"from": [{"podSelector": {"matchLabels": {"role": "friend"}}}]}],
            },
        },
        namespace=namespace,
    )
    for name in clients:
        expected = name.startswith("friend")
        eventually(lambda name=name, expected=expected: answered(name) is expected, f"{name}: {expected}")
