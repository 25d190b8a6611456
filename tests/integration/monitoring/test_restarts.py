"""What Prometheus saw before a restart starts no alert afterwards.

A restarted Prometheus does not mark the series that have ended meanwhile, so queries find them for five more minutes.
"""

import pytest

from tests.integration.monitoring.cases import rules
from tests.integration.monitoring.promtool import check, expect, firing, health, scenario

pytestmark = pytest.mark.slow

SCRAPED = {'up{job="kube-state-metrics"}': "1x20", "steersman_raft_is_leader": "1x20"}
LAST_SAMPLE = "1"  # and no staleness marker


def test_a_node_that_has_returned_raises_no_alert(tmp_path):
    series = {
        **SCRAPED,
        **health("Node/a", LAST_SAMPLE, reason="NodeNotReady"),
        'node_condition:kube_node_status_condition:fault{node="b",condition="Ready"}': LAST_SAMPLE,
    }
    check(tmp_path, scenario(series, firing("1m"), firing("2m")), every="15s")


def test_a_recorded_value_raises_no_alert(tmp_path):
    names = [rule["labels"]["alertname"] for rule in rules() if rule.get("record") == "alert:value"]
    series = {f'alert:value{{alertname="{name}"}}': LAST_SAMPLE for name in names}
    assert "SteersmanRouteFailing" in names
    check(tmp_path, scenario(series, firing("150s")), every="15s")


@pytest.mark.xfail(strict=True, reason="The summary reads the series ALERTS from before the restart")
def test_an_alert_that_has_ended_raises_no_summary(tmp_path):
    """A Prometheus that is recovered from a recent backup has the alerts of that time."""
    ended = 'ALERTS{job="",alertname="KubeJobFailed",alertstate="firing",namespace="shop",object="job/a"}'
    summaries = expect('ALERTS{alertname="SteersmanApplicationFailing"}', "2m", {})
    check(tmp_path, scenario({**SCRAPED, ended: LAST_SAMPLE}, summaries), every="15s")
