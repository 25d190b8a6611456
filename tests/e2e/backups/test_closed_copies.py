"""The pods in the copy of a namespace reach nothing outside it, until the printed command opens the copy."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.document import Document
from steersman.types import Node
from steersman_lab.drill.applications import BUSYBOX
from tests.e2e.advice import follow
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import repository_flags

pytestmark = pytest.mark.release

PORT = 18148
ALLOW_ALL = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "allow-all"},
    "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{}]},
}
SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web"},
    "spec": {"selector": {"app": "web"}, "ports": [{"port": PORT}]},
}


def server(name: str, node: str, **spec: object) -> Document:
    command = ["sh", "-c", f"echo ok >/tmp/index.html; exec httpd -f -p {PORT} -h /tmp"]
    spec |= {"nodeName": node, "terminationGracePeriodSeconds": 0}
    spec["containers"] = [{"name": "c", "image": BUSYBOX, "command": command}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


@pytest.fixture
def copy(lab: Lab, namespace: str) -> Iterator[str]:
    yield f"{namespace}-copy"
    lab.run("delete", "namespace", f"{namespace}-copy", "--wait=false")


def test_a_copy_reaches_only_itself_until_it_is_opened(lab: Lab, namespace: str, copy: str, tmp_path: Path) -> None:
    flags = repository_flags(tmp_path)
    node = lab.nodes[0]
    lab.apply(server("web", node), server("on-host", node, hostNetwork=True), SERVICE, ALLOW_ALL, namespace=namespace)
    original, on_host = lab.wait_ready(namespace, "web", "on-host")
    outside = {"the original": original.status.pod_ip, "its own node": on_host.status.pod_ip}
    assert on_host.status.pod_ip in str(lab.client.get(Node, node).status.addresses)

    def reachable(pod: str, addresses: dict[str, str]) -> set[str]:
        tries = [f"(timeout 2 wget -qO- {address}:{PORT} >&2 && echo {name}) &" for name, address in addresses.items()]
        output = lab.in_pod(copy, pod, f"exec 2>/dev/null; {' '.join(tries)} wait")
        return set(output.splitlines())

    lab.run("backup", "create", *flags)
    restore = ("backup", "restore", "-n", namespace, "--into", copy, *flags)
    for _attempt in range(2):
        result = lab.run(*restore)
        assert result.returncode == 0, result.stderr
    lab.wait_ready(copy, "web", "on-host")
    eventually(lambda: reachable("on-host", {"its Service": "web"}), "the copy works by itself")
    assert reachable("web", outside) == reachable("on-host", outside) == set()

    follow(lab, result.stderr, "restoring.closedcopies: steer backup open {}")
    eventually(lambda: reachable("web", outside) == set(outside), "the copy is open")
    refused = lab.run(*restore)
    assert (refused.returncode, "already runs pod/" in refused.stderr) == (1, True), refused.stderr
    assert reachable("web", outside) == set(outside)
