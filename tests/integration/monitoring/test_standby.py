"""The standby speaks only while Prometheus is unreachable, and gives one alert for one outage."""

import base64
import subprocess

import pytest
import yaml

from steersman_cli.doctor.receivers import FAILURES
from steersman_monitoring import manifests, standby
from steersman_monitoring.alertmanager import failures
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.settings import Settings

NOTIFICATIONS = Notifications(("https://hooks.test",))
INSTALLED = Settings(notifications=NOTIFICATIONS)
EXTERNAL = Settings(notifications=NOTIFICATIONS, prometheus_url="http://ann:pw@watcher.test:9091")
FIRING = 'count by (alertname) (ALERTS{alertstate="firing", alertname!="Watchdog"})'


def write_files(directory, settings, primary_node):
    secret, *_ = manifests.standby_documents(settings, standby.Placement(primary_node))
    for name, content in secret["data"].items():
        (directory / name).write_bytes(base64.b64decode(content))


def promtool(directory, *arguments):
    done = subprocess.run(["promtool", *arguments], cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def minutes(states):
    """Samples for a text with one digit for each minute."""
    return " ".join(f"{state}x5" for state in states)


@pytest.mark.sample(1)
@pytest.mark.parametrize("settings", [INSTALLED, EXTERNAL])
def test_the_configuration_is_valid(tmp_path, settings):
    write_files(tmp_path, settings, "a")
    promtool(tmp_path, "check", "config", "--syntax-only", "prometheus.yml")


# `alerting` has one digit for each minute too: whether the alert fires in the middle of that minute.
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("settings", "primary", "node_a", "alert", "alerting"),
    [
        pytest.param(INSTALLED, "11111111", "10000111", "", "00000000", id="the primary reports a dead node"),
        pytest.param(INSTALLED, "10111111", "11111111", "", "00000000", id="the primary restarts"),
        pytest.param(INSTALLED, "10000001", "10000111", "KubeNodeNotReady", "00111000", id="its node dies"),
        pytest.param(
            INSTALLED, "10011111", "10000111", "KubeNodeNotReady", "00111000", id="it returns before the node"
        ),
        pytest.param(INSTALLED, "10000001", "11111111", "SteersmanPrometheusDown", "00001110", id="only the pod dies"),
        pytest.param(EXTERNAL, "10000111", "11111111", "SteersmanPrometheusDown", "00111000", id="its own host dies"),
    ],
)
def test_alerts(tmp_path, settings, primary, node_a, alert, alerting):
    write_files(tmp_path, settings, "" if settings.prometheus_url else "a")
    series = {
        'up{job="primary"}': primary,
        'up{job="kube-state-metrics"}': "11111111",
        'steersman_raft_is_leader{instance="m"}': "11111111",
        'steersman_raft_has_leader{instance="m"}': "11111111",
        'kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true", node="a"}': node_a,
    }
    checks = []
    for minute, state in enumerate(alerting):
        samples = [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if state == "1" else []
        checks.append({"expr": FIRING, "eval_time": f"{minute}m30s", "exp_samples": samples})
    inputs = [{"series": name, "values": minutes(states)} for name, states in series.items()]
    test = {"interval": standby.INTERVAL, "input_series": inputs, "promql_expr_test": checks}
    suite = {"rule_files": ["rules.yml"], "evaluation_interval": standby.INTERVAL, "tests": [test]}
    (tmp_path / "test.yml").write_text(yaml.safe_dump(suite))
    promtool(tmp_path, "test", "rules", "test.yml")


@pytest.mark.release
def test_a_dead_node_is_not_resolved_while_no_member_answers(tmp_path):
    write_files(tmp_path, INSTALLED, "a")
    ready = 'kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true", node="a"}'
    series = {'up{job="primary"}': "0x60", 'up{job="kube-state-metrics"}': "1x11 0x48", ready: "0x11 stale"}
    samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in ("KubeNodeNotReady", "SteersmanNoLeader")]
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    check = {"expr": FIRING, "eval_time": "9m", "exp_samples": samples}
    test = {"interval": standby.INTERVAL, "input_series": inputs, "promql_expr_test": [check]}
    suite = {"rule_files": ["rules.yml"], "evaluation_interval": standby.INTERVAL, "tests": [test]}
    (tmp_path / "test.yml").write_text(yaml.safe_dump(suite))
    promtool(tmp_path, "test", "rules", "test.yml")


@pytest.mark.release
@pytest.mark.parametrize(
    ("own", "copied", "beats"), [("00", "01", 1), ("01", "00", 1), ("11", "00", 0), ("00", "11", 0)]
)
def test_the_heartbeat_stops_when_the_standby_or_the_host_reaches_no_receiver(tmp_path, own, copied, beats):
    """`own` and `copied` say for each of two receivers whether its messages fail."""
    write_files(tmp_path, EXTERNAL, "")
    inputs = []
    for name, here, there in zip("ab", own, copied, strict=True):
        inputs += [
            {"series": f'{failures.METRIC}{{job="{failures.JOB}", receiver="{name}"}}', "values": f"0+{here}x29"},
            {"series": f'{FAILURES}{{job="primary-receivers", receiver="{name}"}}', "values": f"{there}x29"},
        ]
    query = 'count(ALERTS{alertname="Watchdog"}) or vector(0)'
    check = {"expr": query, "eval_time": "4m", "exp_samples": [{"labels": "{}", "value": beats}]}
    test = {"interval": standby.INTERVAL, "input_series": inputs, "promql_expr_test": [check]}
    suite = {"rule_files": ["rules.yml"], "evaluation_interval": standby.INTERVAL, "tests": [test]}
    (tmp_path / "test.yml").write_text(yaml.safe_dump(suite))
    promtool(tmp_path, "test", "rules", "test.yml")
