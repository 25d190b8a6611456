"""A node whose file system is frozen, with the state of both the agent and containerd on it."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager

import pytest

from steersman.types import Node, Pod
from steersman_lab import faults
from steersman_node.host.diskwatch import STALLED_S
from tests.e2e import injection
from tests.e2e.cluster.servingpods import NODE, PASSES, container, pod
from tests.e2e.labs import assert_no_traceback, raised
from tests.e2e.raised import Lab, eventually
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def lab(store: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("z", 1, 1, tmp_path_factory.mktemp("stalled"), "--offline", store=store) as lab:
        injection.give_hosts_own_disks(lab.topology)
        web = pod("web", container(readinessProbe=PASSES), tolerations=[{"operator": "Exists"}])
        eventually(lambda: lab.apply(web) or is_ready(lab, "web"), "the hosts have rebooted")
        yield lab
        assert_no_traceback(lab)


def frozen(lab: Lab) -> AbstractContextManager[None]:
    return injection.frozen(injection.own_disk(lab.topology, lab.topology.host(NODE)))


def is_ready(lab: Lab, name: str) -> bool:
    return lab.client.get(Pod, name, "default").ready


def pids(lab: Lab, command: str) -> list[int]:
    return [pid for pid, line in lab.processes(NODE).items() if line.startswith(command)]


def add_service_and_wait_for_rules(lab: Lab, name: str) -> None:
    lab.steer("expose", "pod", "web", "--port=8080", f"--name={name}")
    address = lab.client.get("services", name, "default")["spec"]["clusterIP"]
    eventually(lambda: address in lab.on(NODE, "nft list table ip steersman"), "the Service has rules")


def test_services_follow_and_a_dead_container_leaves_them(lab: Lab) -> None:
    lab.apply(pod("crashes", container("exec sleep 7777")))
    eventually(lambda: is_ready(lab, "crashes"), "the pod is ready")
    with frozen(lab):
        lab.apply(*(pod(f"new-{number}") for number in range(8)))
        os.kill(*pids(lab, "sleep 7777"), signal.SIGKILL)
        eventually(lambda: not is_ready(lab, "crashes"), "the dead container is not ready")
        add_service_and_wait_for_rules(lab, "during-stall")
        assert is_ready(lab, "web")
    eventually(lambda: all(each.ready for each in lab.client.list(Pod, namespace="default")), "all pods run")


def test_the_agent_fences_and_reconnects(lab: Lab) -> None:
    fenced = pod("fenced", container("exec sleep 8888"))
    fenced["metadata"]["annotations"] = {"steersman.io/fencing": "lease"}
    lab.apply(fenced)
    eventually(lambda: is_ready(lab, "fenced") and pids(lab, "sleep 8888"), "the pod runs")
    with frozen(lab):
        with faults.split(lab.topology, [NODE]):
            eventually(lambda: not pids(lab, "sleep 8888"), "the pod is fenced")
        add_service_and_wait_for_rules(lab, "after-reconnection")


def test_an_idle_node_is_not_ready_after_two_minutes_and_recovers(lab: Lab) -> None:
    def message() -> str:
        return lab.client.get(Node, NODE).condition("Ready").message

    lab.steer("delete", "pods", "--all")
    eventually(lambda: not lab.containers(NODE), "the node is idle")
    healthy = message()
    with frozen(lab):
        eventually(lambda: message() != healthy, "the node is not ready", within=STALLED_S + PATIENCE_S, every=1)
        assert "disk is stalled" in message()
    eventually(lambda: message() == healthy, "the node has recovered")
