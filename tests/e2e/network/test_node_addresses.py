"""LoadBalancer Services at the nodes' own addresses, as on servers without an address pool."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from steersman.clock import SystemClock, rfc3339
from steersman.types import Node, Service
from steersman_common.annotations import AGENT_RESTARTED_AT
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, deployment, eventually, service

pytestmark = pytest.mark.release

NODE = "node-1"
POLICIES = {8001: "Local", 8002: "Cluster"}


def is_listed(lab: Lab, port: int) -> bool:
    entries = lab.client.get(Service, f"web-{port}", "default").status.load_balancer.ingress
    return lab.topology.host(NODE).address in [entry.ip for entry in entries]


def test_a_slow_announced_restart_of_an_agent_refuses_no_request(tmp_path: Path) -> None:
    with raised("n", 1, 2, tmp_path, "--offline", "--control-flag=--load-balancer-addresses=") as lab:
        lab.apply(deployment("web", 1, nodeSelector={"kubernetes.io/hostname": NODE}))
        for port, policy in POLICIES.items():
            balancer = service(f"web-{port}", port)
            balancer["spec"] |= {"type": "LoadBalancer", "externalTrafficPolicy": policy, "selector": {"app": "web"}}
            lab.apply(balancer)
        urls = [f"http://{lab.topology.host(NODE).address}:{port}/" for port in POLICIES]
        curl = f"curl --noproxy '*' -fsSm 10 --fail-early {' '.join(urls)} >/dev/null"
        eventually(lambda: lab.from_switch("sh", "-c", curl).returncode == 0, "both Services answer")

        lab.steer("annotate", "node", NODE, f"{AGENT_RESTARTED_AT}={rfc3339(SystemClock().now())}")
        stop = tmp_path / "stop"
        loop = f"until [ -e {stop} ]; do {curl} || exit; sleep 0.02; done"
        with subprocess.Popen(lab.switch_argv("sh", "-c", loop)) as client:
            try:
                agent = lab.pid(NODE, "node")
                os.kill(agent, signal.SIGSTOP)
                lab.wait(Node, NODE, lambda node: not node.ready)
                eventually(lambda: not lab.ready_pods("default"), "its pod counts as not ready")
                was_listed = [is_listed(lab, port) for port in POLICIES]
                os.kill(agent, signal.SIGKILL)
                lab.wait(Node, NODE, lambda node: node.ready)
                lab.wait_count("default", "app=web", 1)
                eventually(lambda: all(is_listed(lab, port) for port in POLICIES), "the node is listed")
            finally:
                stop.touch()
        assert (client.returncode, was_listed) == (0, [True, True])
