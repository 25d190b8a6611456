"""The panels' queries give the right values for series that are hard to produce in a lab, by `promtool test rules`."""

import json
import re
import subprocess

import pytest
import yaml

from steersman_monitoring.grafana import dashboards
from steersman_monitoring.grafana.boards.network import HELD_ROUTE, PROXY_DOWN
from steersman_monitoring.grafana.queries import NO_VALUE
from steersman_monitoring.prometheus import configuration

STATE = 'job="kube-state-metrics"'
UP = {f"up{{{STATE}}}": "1x20"}
NODE = {f'kube_node_status_condition{{{STATE},node="a",condition="Ready",status="true"}}': "1x20"}
DEAD_NODE = {f'kube_node_status_condition{{{STATE},node="b",condition="Ready",status="true"}}': "0x20"}
BOARDS = {name.removesuffix(".json"): json.loads(text) for name, text in dashboards.files().items()}


def pod(name, node="a", phase="Running", limit=None):
    """The series of a pod that requests one core."""
    labels = f'{STATE},namespace="shop",pod="{name}"'
    container = f'{labels},container="main"'
    series = {
        f'kube_pod_info{{{labels},node="{node}"}}': "1x20",
        f'kube_pod_status_phase{{{labels},phase="{phase}"}}': "1x20",
        f'kube_pod_status_ready{{{labels},condition="true"}}': f"{int(phase == 'Running')}x20",
        f"kube_pod_container_info{{{container}}}": "1x20",
        f'kube_pod_container_resource_requests{{{container},node="{node}",resource="cpu"}}': "1x20",
    }
    if limit:
        series[f'kube_pod_container_resource_limits{{{container},node="{node}",resource="cpu"}}'] = f"{limit}x20"
    return series


def scraped_twice(series):
    """As when a pod with a second kube-state-metrics has the annotation prometheus.io/scrape."""
    return series | {name.replace(STATE, 'job="pods"'): values for name, values in series.items()}


def query_of(board, title, legend=""):
    (panel,) = (panel for panel in BOARDS[board]["panels"] if panel["title"] == title)
    (target,) = (target for target in panel["targets"] if target["legendFormat"] == legend)
    return with_variables(target["expr"])


def with_variables(query):
    return re.sub(r"\$[a-z]+", ".*", query.replace("$__rate_interval", "1m"))


def check(directory, series, expectations):
    """Assert that each query has its value, or no result for None, after five minutes."""
    test = {
        "interval": "15s",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {
                "expr": query,
                "eval_time": "5m",
                "exp_samples": [] if value is None else [{"labels": "{}", "value": value}],
            }
            for query, value in expectations.items()
        ],
    }
    rules = [str(configuration.DIRECTORY / "rules" / "recording.yml")]
    (directory / "test.yml").write_text(yaml.safe_dump({"rule_files": rules, "tests": [test]}))
    done = subprocess.run(
        ["promtool", "test", "rules", "test.yml"], cwd=directory, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


MIXED = (
    UP | NODE | DEAD_NODE | pod("web") | pod("lost", "b") | pod("done", phase="Succeeded") | pod("big", "", "Pending")
)
OLD_AND_NEW_LABELS = {
    'steersman_raft_is_leader{instance="a"}': "1x15",
    'steersman_raft_is_leader{instance="a",member_name="control-1"}': "_x16 1x4",
}
ONE_OF_THREE = {
    'up{job="apiserver",instance="a"}': "1x20",
    'steersman_raft_is_leader{instance="a"}': "0x20",
    **{f'steersman_raft_member_reachable{{instance="a",member="{name}"}}': f"{int(name == 'a')}x20" for name in "abc"},
}
WATCHDOG = {
    'ALERTS{alertname="Watchdog",alertstate="firing",severity="none"}': "1x20",
    'node:memory_utilization:ratio{node="a"}': "0x20",
}
CASES = {
    "a_proxy_that_is_down_is_shown": ({"steersman_envoy_up": "0x20"}, ("cluster", "Failed requests"), PROXY_DOWN),
    "the_watchdog_is_not_a_problem": (WATCHDOG, ("cluster", "Alerts firing"), 0),
    "a_minority_of_members_is_no_quorum": (ONE_OF_THREE, ("cluster", "Members reachable"), NO_VALUE),
    "the_state_that_a_minority_serves_is_unknown": (MIXED | ONE_OF_THREE, ("cluster", "Nodes ready"), None),
    "pods_of_a_dead_node_are_not_ready": (MIXED, ("cluster", "Pods ready"), 1),
    "finished_pods_are_not_a_problem": (MIXED, ("cluster", "Pods not ready"), 2),
    "only_pods_on_ready_nodes_request_capacity": (MIXED, ("cluster", "CPU", "requested"), 1),
    "a_second_exporter_does_not_double_nodes": (scraped_twice(MIXED), ("cluster", "Nodes ready"), 1),
    "a_second_exporter_does_not_double_requests": (scraped_twice(MIXED), ("cluster", "CPU", "requested"), 1),
    "limits_are_added_up": (pod("a", limit=2) | pod("b", limit=3), ("workloads", "CPU", "limit"), 5),
    "one_unlimited_pod_means_no_limit": (pod("a", limit=2) | pod("b"), ("workloads", "CPU", "limit"), None),
    "series_from_before_an_update_do_not_double_the_leader": (OLD_AND_NEW_LABELS, ("control-plane", "Leaders"), 1),
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("case", CASES)
def test_a_panel_has_the_right_value(tmp_path, case):
    series, panel, value = CASES[case]
    check(tmp_path, series, {query_of(*panel): value})


@pytest.mark.parametrize(
    ("title", "legend", "metric", "values", "value"),
    [
        ("Requests waiting for a pod", "", "steersman_ingress_waiting_requests{", "2x20", 4),
        ("Wait for a pod, p99", "", 'steersman_ingress_wait_duration_seconds_bucket{le="+Inf",', "3x20", None),
        (
            "Refused instead of waiting",
            ": {{reason}}",
            'steersman_ingress_hold_refused_total{reason="a",',
            "0x20",
            None,
        ),
    ],
)
def test_panels_of_held_requests_add_up_nodes_and_omit_idle_routes(tmp_path, title, legend, metric, values, value):
    series = {f'{metric}namespace="shop",ingress="web",node="{node}"}}': values for node in "ab"}
    check(tmp_path, series, {f"sum({query_of('routes', title, HELD_ROUTE + legend)})": value})


def test_the_first_refusal_for_a_reason_is_drawn(tmp_path):
    series = {'steersman_scheduler_refusals_total{reason="Insufficient cpu"}': "_x10 2x9"}
    check(tmp_path, series, {f"sum({query_of('scheduling', 'Unschedulable reasons', '{{reason}}')})": 2})


@pytest.mark.release
def test_no_number_or_table_claims_anything_while_nothing_is_scraped(tmp_path):
    panels = [panel for board in BOARDS.values() for panel in board["panels"] if panel["type"] != "timeseries"]
    queries = [with_variables(target["expr"]) for panel in panels for target in panel["targets"]]
    check(tmp_path, {f"up{{{STATE}}}": "0x20"}, dict.fromkeys(queries))


def test_every_graph_has_a_valid_query_that_draws_nothing_while_nothing_is_scraped(tmp_path):
    panels = [panel for board in BOARDS.values() for panel in board["panels"] if panel["type"] == "timeseries"]
    queries = [with_variables(target["expr"]) for panel in panels for target in panel["targets"]]
    check(tmp_path, {f"up{{{STATE}}}": "0x20"}, dict.fromkeys(queries))
