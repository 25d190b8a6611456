"""The role `monitoring` connects the autoscaler and sends notifications. The tests build on each other.

As with Vagrant, Prometheus runs on node-1. The checkout has the edit that an earlier manual advised, for an Alertmanager
of the user's own.
"""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_lab import hosts, registry_images
from steersman_monitoring.alertmanager.configuration import TEST_ALERT
from steersman_monitoring.images import ALERTMANAGER_IMAGE, PROMETHEUS_IMAGE
from tests.e2e.monitored.programs import alertmanager_image, prometheus_image
from tests.e2e.monitored.receiver import CREDENTIAL, Receiver, receiving
from tests.e2e.raised import BUSYBOX, eventually
from tests.provisioning.plays import COMMAND_S, PLAY_S, ROOT, Played, Site

pytestmark = [pytest.mark.release, pytest.mark.needs("prometheus3"), pytest.mark.timeout(3 * PLAY_S)]
HOSTS = (1, 2)
OWN_ALERTING = 'alerting:\n  alertmanagers:\n  - static_configs: [{targets: ["localhost:9093"]}]\n'
RELEASED_RULES = """\
prometheus: http://192.0.2.1:9090
external:
  - {name: answer, query: vector(42)}
"""


@pytest.fixture(scope="module")
def receiver(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Receiver]:
    images = {PROMETHEUS_IMAGE: prometheus_image(), ALERTMANAGER_IMAGE: alertmanager_image()}
    samples = [(*name.removeprefix("docker.io/").split(":"), image) for name, image in images.items()]
    registry_images.in_thread(lambda: registry_images.push_all(site.topology, samples)).result()
    edited = shutil.copytree(
        ROOT / "monitoring/steersman_monitoring", tmp_path_factory.mktemp("checkout") / "monitoring"
    )
    with (edited / "prometheus/prometheus.yml.j2").open("a") as template:
        template.write(OWN_ALERTING)
    site.inventory["all"]["vars"]["steersman_monitoring"] = str(edited)
    site.inventory["all"]["children"]["monitoring"] = {"hosts": {"node-1": {}}}
    site.preload_release()
    with receiving(site.topology) as running:
        played = play(site, monitoring_notify=[running.url], monitoring_heartbeat_url=running.heartbeat_url)
        assert played.code == 0, played.output[-6000:]
        assert f"Receiver: webhook at 172.29.0.1:{running.port}" in played.one_line
        yield running


def play(site: Site, *arguments: str, **variables: object) -> Played:
    """Run site.yml verbosely, with these variables in the inventory. Its output must have no credential."""
    settings = site.inventory["all"]["vars"]
    site.inventory["all"]["vars"] = {**settings, **variables}
    try:
        played = site.play("site.yml", "-vvv", "--diff", *arguments)
    finally:
        site.inventory["all"]["vars"] = settings
    assert CREDENTIAL not in played.output
    return played


def on_monitoring(site: Site, script: str) -> str:
    return site.on(site.topology.host("node-1"), script)


def alertmanagers(site: Site) -> list[str]:
    answer = json.loads(on_monitoring(site, "curl -s localhost:9090/api/v1/alertmanagers"))
    return sorted(entry["url"].split("/")[2] for entry in answer["data"]["activeAlertmanagers"])


def test_an_application_scales_on_a_metric_that_has_no_rule(site: Site, receiver: Receiver) -> None:
    assert "--autoscaler-metrics" not in site.on(site.topology.controls[0], "systemctl cat steersman-control")
    assert "Autoscaler: connected" in site.steer("monitoring", "status")
    example = str(ROOT / "examples/metrics/shop.yaml")
    site.steer("apply", "-f", example)
    replicas = ("get", "deployment", "shop", "-o", "jsonpath={.spec.replicas}")
    eventually(lambda: int(site.steer(*replicas)) > 1, "the shop has more pods", COMMAND_S, every=3)
    site.steer("delete", "-f", example)


def test_the_test_message_and_the_heartbeat_arrive(site: Site, receiver: Receiver) -> None:
    site.steer("monitoring", "test")
    assert [message.names for message in receiver.messages] == [[TEST_ALERT]]
    eventually(lambda: ["Watchdog"] in [message.names for message in receiver.heartbeats], "a heartbeat", every=1)


def test_the_hosts_alertmanager_sends_an_alert_and_again_after_a_restart_of_prometheus(
    site: Site, receiver: Receiver
) -> None:
    began = time.time()
    site.steer("create", "job", "failing", "--image", BUSYBOX, "--", "false")
    site.steer("patch", "job", "failing", "-p", '{"spec": {"backoffLimit": 0}}')
    (message,) = eventually(lambda: receiver.messages_since(began), "a message", COMMAND_S, every=1)
    assert message.summary == "job/failing in namespace default is failing"
    for restart in ("systemctl kill -s KILL prometheus", "systemctl stop prometheus && systemctl start prometheus"):
        began = time.time()
        on_monitoring(site, restart)
        again, *_ = eventually(lambda t=began: receiver.messages_since(t), f"a message after {restart}", every=1)
        assert (again.status, again.summary) == ("firing", message.summary)
    site.steer("delete", "job", "failing")


def test_the_users_alertmanager_stays_beside_ours(site: Site, receiver: Receiver) -> None:
    assert alertmanagers(site) == ["127.0.0.1:9095", "localhost:9093"]


def test_alertmanager_and_its_credentials_are_private(site: Site, receiver: Receiver) -> None:
    ask = "curl -s -o /dev/null -w %{{http_code}} --max-time 30 http://172.29.0.101:{}/metrics || true"
    assert site.on(site.topology.controls[0], ask.format(9095)) == "000"
    assert site.on(site.topology.controls[0], ask.format(9091)) == "401"
    search = f"grep -rl {CREDENTIAL} /etc/prometheus /etc/systemd /etc/default | xargs stat -c '%a %U'"
    assert on_monitoring(site, search) == "600 prometheus\n"


def test_a_repeat_without_the_variables_keeps_the_receivers(site: Site, receiver: Receiver) -> None:
    played = play(site)
    assert played.code == 0, played.output[-6000:]
    assert set(played.changed.values()) == {0}
    assert "Receiver: webhook" in played.one_line
    assert set(play(site, "--check").changed.values()) == {0}


def test_a_chat_gets_its_templates_and_one_that_needs_a_newer_alertmanager_is_refused(
    site: Site, receiver: Receiver
) -> None:
    played = play(site, "--limit=monitoring", monitoring_notify=[receiver.url, f"discord+{receiver.url}/webhooks/1/a"])
    assert played.code == 0, played.output[-6000:]
    assert "{{ range .Alerts.Firing }}" in " ".join(
        on_monitoring(site, "cat /etc/prometheus/steersman/alertmanager.yml").replace("\\", "").split()
    )
    if "version 0.25" in on_monitoring(site, "prometheus-alertmanager --version"):
        played = play(site, "--limit=monitoring", monitoring_notify=f"teams+{receiver.url}")
        assert played.code != 0
        assert "Teams needs Alertmanager 0.28 or later" in played.one_line
    assert play(site, "--limit=monitoring", monitoring_notify=receiver.url).code == 0


def test_an_invalid_receiver_is_named_without_its_credential(site: Site, receiver: Receiver) -> None:
    played = play(site, "--limit=monitoring", monitoring_notify=f"ftp://172.29.0.1/{CREDENTIAL}")
    assert played.code != 0
    assert "a receiver's URL is smtp://" in played.one_line.replace("''", "'")
    assert "Receiver: webhook" in site.steer("monitoring", "status")


def test_a_configuration_that_alertmanager_rejects_changes_nothing(
    site: Site, receiver: Receiver, tmp_path: Path
) -> None:
    team = {"name": "team", "webhook_configs": [{"url": receiver.url, "no_such_field": 1}]}
    (tmp_path / "own.yml").write_text(json.dumps({"route": {"receiver": "team"}, "receivers": [team]}))
    played = play(site, "--limit=monitoring", monitoring_alertmanager_config=str(tmp_path / "own.yml"))
    assert played.code != 0
    assert "rejects the configuration" in played.one_line
    assert "Receiver: webhook" in site.steer("monitoring", "status")


def test_the_death_of_the_monitoring_host_sends_a_message(site: Site, receiver: Receiver) -> None:
    host = site.topology.host("node-1")
    began = time.time()

    def reports() -> list[tuple[str, list[str]]]:
        messages = [message for message in receiver.messages_since(began) if "job/" not in message.summary]
        assert all(host.name in message.summary for message in messages), messages
        return [(message.status, message.names) for message in messages]

    hosts.kill(site.topology, host)
    try:
        assert eventually(reports, "a message", COMMAND_S, every=1) == [("firing", ["KubeNodeNotReady"])]
        print(f"from the outage to its message: {time.time() - began:.0f} s")
    finally:
        site.lab.boot(host)
    eventually(lambda: len(reports()) > 1, "a second message", COMMAND_S, every=1)
    assert reports() == [("firing", ["KubeNodeNotReady"]), ("resolved", ["KubeNodeNotReady"])]
    assert on_monitoring(site, "systemctl is-active steersman-alertmanager") == "active\n"


def test_an_own_configuration_replaces_the_receivers(site: Site, receiver: Receiver, tmp_path: Path) -> None:
    own = {
        "route": {"receiver": "team", "group_wait": "1s"},
        "receivers": [{"name": "team", "webhook_configs": [{"url": f"{receiver.url}/team"}]}],
    }
    (tmp_path / "own.yml").write_text(json.dumps(own))
    played = play(site, "--limit=monitoring", monitoring_alertmanager_config=str(tmp_path / "own.yml"))
    assert played.code == 0, played.output[-6000:]
    began = time.time()
    on_monitoring(site, "amtool --alertmanager.url=http://127.0.0.1:9095 alert add ByHand")
    message, *_ = eventually(lambda: receiver.messages_since(began), "a message", every=1)
    assert message.path.endswith("/team")


def test_none_removes_the_receivers_and_a_members_earlier_rules_stay(site: Site, receiver: Receiver) -> None:
    site.on(site.topology.controls[0], f"printf %s '{RELEASED_RULES}' >/etc/steersman/autoscaler.yaml")
    played = play(site, monitoring_notify="none", monitoring_heartbeat_url="none")
    assert played.code == 0, played.output[-6000:]
    assert (
        on_monitoring(site, f"grep -rl {CREDENTIAL} /etc/prometheus; pgrep -f '^/usr/bin/prometheus-al' || true") == ""
    )
    eventually(lambda: alertmanagers(site) == ["localhost:9093"], "only the user's Alertmanager is left", every=1)
    path = "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/answer"
    answer = site.run("kubectl", "--kubeconfig", str(site.secrets / "kubeconfig"), "get", "--raw", path)
    assert answer.returncode == 0, answer.stderr
    assert [item["value"] for item in json.loads(answer.stdout)["items"]] == ["42"]
