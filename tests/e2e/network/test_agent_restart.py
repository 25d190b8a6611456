"""LoadBalancer Services as on servers: at the nodes' own addresses, or at those of a pool in the nodes' network."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from steersman.clock import SystemClock, rfc3339
from steersman.types import Node, Service
from steersman_common.annotations import AGENT_RESTARTED_AT, ANNOUNCED_BY
from steersman_common.nodes.nodelabels import EXCLUDED
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, deployment, eventually, pod, service

pytestmark = pytest.mark.release

NODE, OTHER = "node-1", "node-2"
POLICIES = {8001: "Local", 8002: "Cluster"}


def served_at(lab: Lab) -> list[str]:
    """Return each Service's URL at an address that NODE serves."""
    urls = []
    for balancer in (lab.client.get(Service, f"web-{port}", "default") for port in POLICIES):
        addresses = [entry.ip for entry in balancer.status.load_balancer.ingress]
        is_announced = balancer.metadata.annotations.get(ANNOUNCED_BY) == NODE
        address = addresses[0] if is_announced else lab.topology.host(NODE).address
        assert address in addresses, f"{NODE} does not serve {balancer.name}"
        urls.append(f"http://{address}:{balancer.spec.ports[0].port}/")
    return urls


@pytest.mark.parametrize("pool", ["", "172.29.0.200-172.29.0.210"], ids=["on nodes", "pool"])
def test_a_slow_announced_restart_of_an_agent_refuses_no_request(pool: str, tmp_path: Path) -> None:
    with raised("n", 1, 2, tmp_path, "--offline", f"--control-flag=--load-balancer-addresses={pool}") as lab:
        lab.steer("label", "node", OTHER, f"{EXCLUDED}=")  # until NODE has the addresses
        lab.apply(deployment("web", 1, nodeSelector={"kubernetes.io/hostname": NODE}))
        for port, policy in POLICIES.items():
            balancer = service(f"web-{port}", port)
            balancer["spec"] |= {"type": "LoadBalancer", "externalTrafficPolicy": policy, "selector": {"app": "web"}}
            lab.apply(balancer)
        urls = eventually(lambda: served_at(lab), f"{NODE} serves both Services")
        curl = f"curl --noproxy '*' -fsSm 10 --fail-early {' '.join(urls)} >/dev/null"
        eventually(lambda: lab.from_switch("sh", "-c", curl).returncode == 0, "both Services answer")
        lab.steer("label", "node", OTHER, f"{EXCLUDED}-")

        lab.steer("annotate", "node", NODE, f"{AGENT_RESTARTED_AT}={rfc3339(SystemClock().now())}")
        stop = tmp_path / "stop"
        loop = f"until [ -e {stop} ]; do {curl} || exit; sleep 0.02; done"
        with subprocess.Popen(lab.switch_argv("sh", "-c", loop)) as client:
            try:
                agent = lab.pid(NODE, "node")
                os.kill(agent, signal.SIGSTOP)
                lab.wait(Node, NODE, lambda node: not node.ready)
                eventually(lambda: not lab.ready_pods("default"), "its pod counts as not ready")
                os.kill(agent, signal.SIGKILL)
                lab.wait(Node, NODE, lambda node: node.ready)
                lab.wait_count("default", "app=web", 1)
                lab.apply(pod("marker", node=NODE))  # by the time that it is ready, the new agent has written its rules
                lab.wait_ready("default", "marker")
            finally:
                stop.touch()
        assert client.returncode == 0
        assert served_at(lab) == urls
