"""After the README's commands, an application scales on its own metric, and each outage sends one message.

The lab has three members and two nodes. Prometheus and Alertmanager are real, with the intervals that users get.
Each host loses power in turn. `prometheus` is the node that runs Prometheus, and `spare` is the other one. The times are
printed. The time to a message is mostly the waiting time of a rule and of Alertmanager, so it hardly depends on the machine.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Iterator

import pytest

from steersman.types import Pod
from steersman_lab import faults
from steersman_monitoring.alertmanager.configuration import TEST_ALERT
from steersman_monitoring.manifests import NAMESPACE
from tests.e2e.monitored.readme import Followed, followed
from tests.e2e.monitored.receiver import Message, Receiver
from tests.e2e.raised import Lab, eventually, pod
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.needs("prometheus3"), pytest.mark.timeout(1800)]

OTHER_HOSTS = ("control-1", "control-2", "control-3", "spare")  # six minutes each
HOSTS = [*(pytest.param(host, marks=pytest.mark.unbounded) for host in OTHER_HOSTS), "prometheus"]
MESSAGE_WITHIN_S = 120
QUIET_S = 90  # how long to watch for a further message, during an outage and after it
TEST_MESSAGES = [[TEST_ALERT], [TEST_ALERT]]  # from Prometheus and from the standby
Report = Callable[[str], None]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Followed]:
    with followed(tmp_path_factory.mktemp("readme")) as running:
        yield running


@pytest.fixture
def report(capsys: pytest.CaptureFixture[str]) -> Report:
    def print_uncaptured(line: str) -> None:
        with capsys.disabled():
            print(f"\n{line}")

    return print_uncaptured


def prometheus_pod(lab: Lab) -> Pod:
    (server,) = lab.ready_pods(NAMESPACE, "app.kubernetes.io/name=prometheus")
    return server


def shops(lab: Lab) -> int:
    return len(lab.ready_pods("default", "app=shop"))


def assert_scales_down_and_up(lab: Lab, report: Report) -> None:
    """The load stays on afterwards, so the outages meet a busy application."""
    eventually(lambda: shops(lab) > 1, "the shop is under load", every=1)
    lab.steer("scale", "deployment/shoppers", "--replicas", "0")
    began = time.time()
    eventually(lambda: shops(lab) == 1, "one pod is left", within=2 * PATIENCE_S, every=1)
    report(f"from the end of the load to one pod: {time.time() - began:.0f} s")
    lab.steer("scale", "deployment/shoppers", "--replicas", "1")
    began = time.time()
    eventually(lambda: shops(lab) > 1, "the load adds pods", every=1)
    report(f"from load to new pods: {time.time() - began:.0f} s")


def test_the_test_messages_have_arrived(cluster: Followed) -> None:
    assert [message.names for message in cluster.receiver.messages] == TEST_MESSAGES


def test_another_pod_cannot_reach_prometheus(cluster: Followed) -> None:
    lab = cluster.lab
    server = prometheus_pod(lab)
    script = f"timeout 3 wget -q -O - http://{server.status.pod_ip}:9090/-/ready || echo unreachable"
    for node in lab.nodes:
        for namespace, expected in ((NAMESPACE, "Ready"), ("default", "unreachable")):
            lab.apply(pod("curious", "exec sleep 600", nodeName=node), namespace=namespace)
            lab.wait_ready(namespace, "curious")
            eventually(lambda n=namespace, text=expected: text in lab.in_pod(n, "curious", script), expected)
            lab.steer("delete", "-n", namespace, "pod", "curious")


def test_the_application_scales_after_a_change_of_leader(cluster: Followed, report: Report) -> None:
    lab = cluster.lab
    former = lab.leader()
    lab.steer("cluster", "transfer-leader", next(member for member in lab.members if member != former))
    lab.leader(other_than=former)
    assert_scales_down_and_up(lab, report)


def test_a_healthy_cluster_sends_only_heartbeats(cluster: Followed) -> None:
    receiver = cluster.receiver
    eventually(lambda: ["Watchdog"] in [message.names for message in receiver.heartbeats], "a heartbeat", every=1)
    assert [message.names for message in receiver.messages] == TEST_MESSAGES, receiver.messages


@pytest.mark.parametrize("host", HOSTS)
def test_an_outage_sends_one_message_and_its_end_another(cluster: Followed, host: str, report: Report) -> None:
    lab, receiver = cluster.lab, cluster.receiver
    lab.settle()
    prometheus_node = eventually(lambda: prometheus_pod(lab), "Prometheus runs").spec.node_name
    (spare_node,) = set(lab.nodes) - {prometheus_node}
    name = {"prometheus": prometheus_node, "spare": spare_node}.get(host, host)

    began = time.time()
    with faults.powered_off(lab.topology, lab.topology.host(name)):
        outage = only_message(receiver, began)
        report(f"{host}: {outage} after {outage.received - began:.0f} s")
        assert outage.status == "firing"
        assert name in outage.summary
        for command in outage.commands:
            assert_explains(lab, command, name)
        returned = time.time()
    end = only_message(receiver, returned)
    report(f"{host}: {end} {end.received - returned:.0f} s after its return")
    assert (end.status, end.names) == ("resolved", outage.names)
    assert receiver.messages_since(began) == [outage, end]
    assert outage.received - began <= MESSAGE_WITHIN_S
    eventually(lambda: receiver.heartbeats_since(end.received), "the heartbeat continues", every=1)


def only_message(receiver: Receiver, since: float) -> Message:
    """Wait for a message, and check that no other follows it."""
    first, *_ = eventually(lambda: receiver.messages_since(since), "a message", MESSAGE_WITHIN_S + PATIENCE_S, every=1)
    time.sleep(QUIET_S)
    assert receiver.messages_since(since) == [first]
    return first


def assert_explains(lab: Lab, command: str, host: str) -> None:
    program, *arguments = shlex.split(command)
    assert program == "steer"
    done = lab.run(*arguments)
    assert host in done.stdout, done.stdout + done.stderr
