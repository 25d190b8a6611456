"""What Prometheus saw before a restart starts no alert afterwards.

A restarted Prometheus does not mark the series that have ended meanwhile, so queries find them for as long as they look back.
promtool always looks back five minutes. The tests of an installation's shorter period therefore run Prometheus itself.
"""

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from steersman_monitoring.alertmanager.configuration import PROMETHEUS_FLAGS
from tests.e2e.monitored.prometheus import Prometheus
from tests.integration.monitoring.cases import rules
from tests.integration.monitoring.promtool import ALERTING_FILES, RULES, check, firing, health, scenario
from tests.integration.monitoring.scraped import PROGRAMS
from tests.support.patience import wait_until
from tests.support.ports import free_ports

pytestmark = pytest.mark.release

SCRAPED = {'up{job="kube-state-metrics"}': "1x20", "steersman_raft_is_leader": "1x20"}
LAST_SAMPLE = "1"  # and no staleness marker
JOB = 'namespace="shop",object="job/a"'
ENDED = (
    f'ALERTS{{alertname="KubeJobFailed",alertstate="firing",rank="5",{JOB}}} 1',
    'alert:held{alertname="SteersmanServicesStale",node="a",object="node/a"} 1',
    'node_path:disk_used:ratio{node="a",path="/data"} 0.95',
    'object:steersman_object_health:alerting{kind="Secret",name="a",namespace="shop",object="secret/a",state="wrong"} 1',
)


def test_a_node_that_has_returned_raises_no_alert(tmp_path):
    series = {
        **SCRAPED,
        **health("Node/a", LAST_SAMPLE, reason="NodeNotReady"),
        'node_condition:kube_node_status_condition:fault{node="b",condition="Ready"}': LAST_SAMPLE,
    }
    check(tmp_path, scenario(series, firing("1m"), firing("2m")), every="15s")


def test_the_alert_of_a_node_that_returned_during_the_restart_is_not_held(tmp_path):
    series = {
        **SCRAPED,
        'process_start_time_seconds{job="prometheus"}': "0x20",
        'kube_node_status_condition{node="a",condition="Ready",status="true"}': "1x20",
        'alert:held{alertname="KubeNodeNotReady",node="a",condition="Ready",status="true",object="node/a"}': "1x8",
    }
    check(tmp_path, scenario(series, firing("1m")), every="15s")


def test_a_recorded_value_raises_no_alert(tmp_path):
    names = [rule["labels"]["alertname"] for rule in rules() if rule.get("record") == "alert:value"]
    series = {f'alert:value{{alertname="{name}"}}': LAST_SAMPLE for name in names}
    assert "SteersmanRouteFailing" in names
    check(tmp_path, scenario(series, firing("150s")), every="15s")


@contextmanager
def restarted(directory: Path, version: int, samples: tuple[str, ...], age_s: int) -> Iterator[Prometheus]:
    """Yield a Prometheus that has started with these old samples, and has evaluated each group several times."""
    then = int(time.time()) - age_s
    (directory / "samples").write_text("".join(f"{sample} {then}\n" for sample in samples) + "# EOF\n")
    backfill = ["promtool", "tsdb", "create-blocks-from", "openmetrics", "samples", "data"]
    subprocess.run(backfill, cwd=directory, capture_output=True, check=True)
    config = {"global": {"evaluation_interval": "1s"}, "rule_files": [str(RULES / name) for name in ALERTING_FILES]}
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    prometheus = Prometheus(f"http://{address}")

    def has_evaluated() -> bool:
        try:
            return bool(prometheus.instant('count_over_time(ALERTS{alertname="Watchdog"}[1m]) > 3'))
        except AssertionError:
            return False

    command = [
        PROGRAMS[version],
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        f"--web.listen-address={address}",
        "--log.level=warn",
        *PROMETHEUS_FLAGS,
    ]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            wait_until(has_evaluated, "Prometheus has evaluated its rules")
            yield prometheus
        finally:
            process.kill()


@pytest.mark.parametrize("version", PROGRAMS)
def test_alerts_from_the_time_of_a_backup_do_not_return_after_a_recovery(tmp_path, version):
    with restarted(tmp_path, version, ENDED, age_s=80) as prometheus:
        assert len(prometheus.instant('last_over_time({object=~"job/a|node/a"}[5m])')) >= 2
        assert prometheus.alerts() == []
