"""`steer lab up --monitoring` takes the notification options of `steer monitoring install`. The tests build on each other."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Iterator

import pytest

from steersman_lab import cluster, faults, hosts, registry_images
from steersman_monitoring.alertmanager.configuration import TEST_ALERT
from tests.e2e.labs import raised
from tests.e2e.monitored.programs import default_images
from tests.e2e.monitored.receiver import CREDENTIAL, Receiver, receiving
from tests.e2e.raised import BUSYBOX, ROOT, Lab, eventually
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.needs("prometheus3"), pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("n", 1, 1, tmp_path_factory.mktemp("notified"), "--offline", monitored=True) as running:
        registry_images.push_missing(cluster.access(running.topology), default_images())
        running.steer("delete", "pods", "-n", "steersman-monitoring", "--all")  # skips the back-off of Grafana's pull
        yield running


@pytest.fixture(scope="module")
def receiver(lab: Lab) -> Iterator[Receiver]:
    with receiving(lab.topology) as running:
        output = up(lab, "--notify", running.url, "--heartbeat-url", running.heartbeat_url)
        assert CREDENTIAL not in output
        yield running


def up(lab: Lab, *options: str) -> str:
    done = lab.run("lab", "up", "--name", lab.topology.name, "--monitoring", *options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def status(lab: Lab) -> dict:
    return json.loads(lab.steer("monitoring", "status", "-o", "json"))


def services(lab: Lab) -> dict[str, int]:
    return hosts.services(lab.topology, lab.topology.host("monitoring"))


def test_an_application_scales_on_a_metric_that_has_no_rule(lab: Lab) -> None:
    assert "--autoscaler-metrics" not in " ".join(lab.processes(lab.members[0]).values())
    lab.steer("apply", "-f", str(ROOT / "examples/metrics/shop.yaml"))
    eventually(lambda: len(lab.ready_pods("default", "app=shop")) > 1, "the shop has more pods", every=1)
    lab.steer("delete", "-f", str(ROOT / "examples/metrics/shop.yaml"))


def test_the_test_message_and_the_heartbeat_arrive(lab: Lab, receiver: Receiver) -> None:
    lab.steer("monitoring", "test")
    assert [message.names for message in receiver.messages] == [[TEST_ALERT]]
    eventually(lambda: ["Watchdog"] in [message.names for message in receiver.heartbeats], "a heartbeat", every=1)


def test_the_hosts_alertmanager_sends_an_alert(lab: Lab, receiver: Receiver) -> None:
    began = time.time()
    lab.steer("create", "job", "failing", "--image", BUSYBOX, "--", "false")
    lab.steer("patch", "job", "failing", "-p", '{"spec": {"backoffLimit": 0}}')
    (message,) = eventually(lambda: receiver.messages_since(began), "a message", every=1)
    assert message.summary == "job/failing in namespace default is failing"
    assert message.commands == ["steer why -n default job/failing"]


def test_after_a_crash_of_prometheus_a_firing_alert_is_sent_again(lab: Lab, receiver: Receiver) -> None:
    began = time.time()
    os.kill(services(lab)["prometheus"], signal.SIGKILL)
    message, *_ = eventually(lambda: receiver.messages_since(began), "a message", every=1)
    assert (message.status, message.summary) == ("firing", "job/failing in namespace default is failing")


def test_alertmanager_and_its_credentials_are_private(lab: Lab, receiver: Receiver) -> None:
    ask = "curl -s --max-time 30 http://{}:9095/-/ready || echo refused"
    assert lab.on("monitoring", ask.format("127.0.0.1")) == "OK"
    assert lab.on(lab.members[0], ask.format("monitoring")) == "refused\n"
    directory = lab.topology.host_directory(lab.topology.host("monitoring"))
    files = [*directory.glob("*.json"), *directory.glob("etc/*/*.yml"), *directory.glob("log/*")]
    with_credential = [file for file in files if CREDENTIAL in file.read_text()]
    assert {file.stat().st_mode & 0o777 for file in (*with_credential, directory / "log/alertmanager.log")} == {0o600}


def test_a_repeat_keeps_the_receivers_and_restarts_nothing(lab: Lab, receiver: Receiver) -> None:
    before = services(lab)
    assert f"Receiver: webhook at 172.29.0.1:{receiver.port}" in up(lab)
    assert services(lab) == before


def test_the_death_of_the_monitoring_host_sends_a_message(lab: Lab, receiver: Receiver) -> None:
    began = time.time()

    def reports() -> list[tuple[str, str]]:
        messages = [message for message in receiver.messages_since(began) if "job/" not in message.summary]
        return [(message.status, message.summary) for message in messages]

    down = "Prometheus on monitoring is down"
    with faults.powered_off(lab.topology, lab.topology.host("monitoring")):
        assert eventually(reports, "a message", 2 * PATIENCE_S, every=1) == [("firing", down)]
        print(f"from the outage to its message: {time.time() - began:.0f} s")
    eventually(lambda: len(reports()) > 1, "a second message", every=1)
    assert reports() == [("firing", down), ("resolved", down)]


def test_status_and_doctor_name_a_receiver_that_refuses_the_hosts_messages(lab: Lab, receiver: Receiver) -> None:
    receiver.is_refusing = True
    os.kill(services(lab)["prometheus"], signal.SIGTERM)  # the failing Job is sent again
    # Only repeated failures count, which takes three minutes.
    eventually(lambda: lab.run("monitoring", "status").returncode == 1, "status fails", 200 + PATIENCE_S, every=5)
    for command in (("monitoring", "status"), ("doctor", "--only", "cluster")):
        done = lab.run(*command)
        assert done.returncode == 1
        assert f"messages are not delivered to webhook at 172.29.0.1:{receiver.port}" in done.stdout


def test_none_removes_the_receivers_from_the_host_and_the_cluster(lab: Lab, receiver: Receiver) -> None:
    up(lab, "--notify", "none", "--heartbeat-url", "none")
    assert "alertmanager" not in services(lab)
    assert status(lab)["receivers"] == []
    assert "standby" not in status(lab)
