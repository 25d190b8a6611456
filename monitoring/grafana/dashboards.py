"""Grafana's dashboards as code: run this to regenerate dashboards/*.json, which Grafana reads (`provisioning/`).

A dashboard is a list of panels; a panel is a title, queries by the legend of their series, and a unit. How they look is
decided once, here. Queries use the variables that their dashboard declares, and Grafana's `$__rate_interval`.

    python monitoring/grafana/dashboards.py
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from grafana_foundation_sdk.builders import common as looks
from grafana_foundation_sdk.builders import dashboard, prometheus, stat, timeseries
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.common import (
    GraphDrawStyle,
    LegendDisplayMode,
    SortOrder,
    StackingMode,
    TooltipDisplayMode,
    VisibilityMode,
)
from grafana_foundation_sdk.models.dashboard import (
    DashboardCursorSync,
    DashboardLinkType,
    DataSourceRef,
    Threshold,
    ThresholdsMode,
    VariableOption,
    VariableRefresh,
)

FOLDER: Final = Path(__file__).with_name("dashboards")
SOURCE: Final = DataSourceRef(type_val="prometheus", uid="prometheus")  # as provisioning/datasources names it
Panel = stat.Panel | timeseries.Panel

# Units, as Grafana names them.
BYTES, BYTES_A_SECOND, SECONDS, SHARE, EACH_SECOND, COUNT = "bytes", "Bps", "s", "percentunit", "ops", "short"
CORES = "none"


def number(title: str, query: str, unit: str = COUNT, *, bad: float | None = None, good: float | None = None) -> Panel:
    """One value, now. Red from `bad` on; or red below `good`."""
    steps = [Threshold(value=None, color="green")]
    if bad is not None:
        steps.append(Threshold(value=bad, color="red"))
    if good is not None:
        steps = [Threshold(value=None, color="red"), Threshold(value=good, color="green")]
    return (
        stat.Panel()
        .title(title)
        .datasource(SOURCE)
        .height(4)
        .unit(unit)
        .reduce_options(looks.ReduceDataOptions().calcs(["lastNotNull"]))
        .thresholds(dashboard.ThresholdsConfig().mode(ThresholdsMode.ABSOLUTE).steps(steps))
        .with_target(_query(query, "", "A"))
    )


def graph(
    title: str, queries: Mapping[str, str], unit: str = COUNT, words: str = "", *, stacked: bool = False
) -> Panel:
    """Lines over time; `stacked`, where their sum means something. `words` appear under the panel's (i)."""
    panel = (
        timeseries.Panel()
        .title(title)
        .datasource(SOURCE)
        .span(12)
        .height(8)
        .unit(unit)
        .min(0)
        .draw_style(GraphDrawStyle.LINE)
        .show_points(VisibilityMode.NEVER)
        .fill_opacity(40 if stacked else 5)
        .legend(looks.VizLegendOptions().display_mode(LegendDisplayMode.LIST).show_legend(True))
        .tooltip(looks.VizTooltipOptions().mode(TooltipDisplayMode.MULTI).sort(SortOrder.DESCENDING))
    )
    if words:
        panel.description(words)
    if stacked:
        panel.stacking(looks.StackingConfig().mode(StackingMode.NORMAL))
    for place, (legend, query) in enumerate(queries.items()):
        panel.with_target(_query(query, legend, chr(ord("A") + place)))
    return panel


def _query(query: str, legend: str, letter: str) -> prometheus.Dataquery:
    return prometheus.Dataquery().datasource(SOURCE).expr(query).legend_format(legend).ref_id(letter).range()


def p99(histogram: str, *by: str, where: str = "") -> str:
    """The 99th percentile of a duration."""
    labels = ", ".join((*by, "le"))
    return f"histogram_quantile(0.99, sum by ({labels}) (rate({histogram}_bucket{{{where}}}[$__rate_interval])))"


def rate(counter: str, *by: str, where: str = "") -> str:
    """The increase per second."""
    return f"sum by ({', '.join(by)}) (rate({counter}{{{where}}}[$__rate_interval]))"


def unless_none(query: str, there: str) -> str:
    """Query a series that a proxy exports only after its first event: 0 for each series of `there` that lacks it."""
    return f"{query} or 0 * {there}"


IN: Final = 'namespace=~"$namespace"'
ON: Final = 'node=~"$node"'

CLUSTER: Final = (
    number("Nodes ready", 'sum(kube_node_status_condition{condition="Ready", status="true"})', good=1),
    number(
        "Nodes not ready",
        'count(kube_node_status_condition{condition="Ready", status="true"} == 0) or vector(0)',
        bad=1,
    ),
    number("Members that answer", "count(max by (member) (steersman_raft_member_reachable) == 1)", good=1),
    number("Pods running", 'sum(kube_pod_status_phase{phase="Running"})'),
    number("Pods pending", 'sum(kube_pod_status_phase{phase="Pending"})', bad=1),
    number("Alerts firing", 'count(ALERTS{alertstate="firing"}) or vector(0)', bad=1),
    graph(
        "CPU",
        {
            "used": 'sum(rate(container_cpu_usage_seconds_total{id="/"}[$__rate_interval]))',
            "requested": 'sum(kube_pod_container_resource_requests{resource="cpu"})',
            "there is": 'sum(kube_node_status_allocatable{resource="cpu"})',
        },
        CORES,
        "Cores of all nodes: what is used, what pods requested, what could be promised to them.",
    ),
    graph(
        "Memory",
        {
            "used": 'sum(container_memory_working_set_bytes{id="/"})',
            "requested": 'sum(kube_pod_container_resource_requests{resource="memory"})',
            "there is": 'sum(kube_node_status_allocatable{resource="memory"})',
        },
        BYTES,
    ),
    graph("Pods by phase", {"{{phase}}": "sum by (phase) (kube_pod_status_phase)"}, stacked=True),
    graph(
        "Alerts",
        {"{{alertname}} ({{alertstate}})": "count by (alertname, alertstate) (ALERTS)"},
        words="Pending ones fire if they last.",
    ),
)

CONTROL_PLANE: Final = (
    number("Members that lead", "sum(steersman_raft_is_leader)", good=1),
    number("Members that answer", "count(max by (member) (steersman_raft_member_reachable) == 1)", good=1),
    number("Term", "max(steersman_raft_term)"),
    number("Store's quota used", "max(steersman_store_live_bytes / steersman_store_quota_bytes)", SHARE, bad=0.8),
    number("Errors of the server", "cluster:apiserver_request_errors:ratio_rate5m or vector(0)", SHARE, bad=0.05),
    number(
        "First certificate ends in", "min(steersman_certificate_expiration_seconds) - time()", SECONDS, good=30 * 86400
    ),
    graph(
        "Raft: writing the log, p99",
        {"{{instance}}": p99("steersman_raft_save_seconds", "instance")},
        SECONDS,
        "Each batch of entries is synced to disk before anybody counts it.",
    ),
    graph(
        "Raft: from proposal to applied, p99",
        {"{{instance}}": p99("steersman_raft_commit_seconds", "instance")},
        SECONDS,
    ),
    graph("Raft: proposals", {"{{result}}": rate("steersman_raft_proposals_total", "result")}, EACH_SECOND),
    graph(
        "Raft: entries behind the leader",
        {"{{instance}}": "scalar(max(steersman_raft_commit_index)) - steersman_raft_applied_index"},
    ),
    graph(
        "Store: what it holds",
        {"live objects": "max(steersman_store_live_bytes)", "history": "max(steersman_store_history_bytes)"},
        BYTES,
        stacked=True,
    ),
    graph(
        "Store: revisions",
        {"revisions": "max(rate(steersman_store_revision[$__rate_interval]))"},
        EACH_SECOND,
        "Changes of the cluster's state.",
    ),
    graph("Store: watchers", {"{{instance}}": "steersman_store_watchers"}),
    graph("API: requests by verb", {"{{verb}}": rate("apiserver_request_total", "verb")}, EACH_SECOND, stacked=True),
    graph("API: requests by code", {"{{code}}": rate("apiserver_request_total", "code")}, EACH_SECOND, stacked=True),
    graph(
        "API: time to answer, p99",
        {"{{verb}}": p99("apiserver_request_duration_seconds", "verb", where='verb!~"WATCH|CONNECT"')},
        SECONDS,
    ),
    graph(
        "API: under way",
        {
            "{{request_kind}}": "sum by (request_kind) (apiserver_current_inflight_requests)",
            "watches and streams": "sum(apiserver_longrunning_requests)",
        },
    ),
    graph("Controllers: keys that wait", {"{{name}}": "sum by (name) (workqueue_depth)"}),
    graph(
        "Controllers: a decision, p99",
        {"{{controller}}": p99("steersman_controller_reconcile_seconds", "controller")},
        SECONDS,
    ),
    graph(
        "Controllers: writes",
        {"{{controller}}": rate("steersman_controller_writes_total", "controller")},
        EACH_SECOND,
        stacked=True,
    ),
    graph(
        "CPU of members", {"{{instance}}": 'rate(process_cpu_seconds_total{job="apiserver"}[$__rate_interval])'}, CORES
    ),
    graph("Memory of members", {"{{instance}}": 'process_resident_memory_bytes{job="apiserver"}'}, BYTES),
)

SCHEDULING: Final = (
    number("Pods without a node", "sum(kube_pod_status_unschedulable) or vector(0)", bad=1),
    number(
        "Pods bound in the last hour",
        'sum(increase(steersman_scheduler_attempts_total{result="scheduled"}[1h])) or vector(0)',
    ),
    graph("Decisions", {"{{result}}": rate("steersman_scheduler_attempts_total", "result")}, EACH_SECOND, stacked=True),
    graph(
        "Pods that wait, by queue",
        {"{{queue}}": "sum by (queue) (steersman_scheduler_pending_pods)"},
        words="Those that fit nowhere sleep until something changes.",
    ),
    graph("From creation to a node, p99", {"p99": p99("steersman_scheduler_pod_seconds")}, SECONDS),
    graph("A decision, p99", {"p99": p99("steersman_scheduler_decision_seconds")}, SECONDS),
    graph(
        "Why pods fit nowhere",
        {"{{plugin}}: {{reason}}": "sum by (plugin, reason) (steersman_scheduler_refusals_total)"},
        words="Refusals since the leader began to lead.",
    ),
    graph("CPU requested of what there is", {"{{node}}": 'node:container_requests:ratio{resource="cpu"}'}, SHARE),
    graph("Memory requested of what there is", {"{{node}}": 'node:container_requests:ratio{resource="memory"}'}, SHARE),
)

NODES: Final = (
    graph("CPU used", {"{{node}}": f"node:cpu_utilization:ratio_rate1m{{{ON}}}"}, SHARE),
    graph("Memory used", {"{{node}}": f"node:memory_utilization:ratio{{{ON}}}"}, SHARE),
    graph(
        "Ready",
        {"{{node}}": f'kube_node_status_condition{{condition="Ready", status="true", {ON}}}'},
        words="1: Ready.",
    ),
    graph("Pods", {"{{node}}": f"sum by (node) (steersman_node_pods{{{ON}}})"}, stacked=True),
    graph(
        "Start of a pod, p99",
        {"{{phase}}": p99("steersman_node_pod_start_phase_seconds", "phase", where=ON)},
        SECONDS,
        "From being assigned to running, and the parts of it.",
    ),
    graph(
        "Calls of containerd, p99",
        {"{{operation}}": p99("steersman_runtime_operation_seconds", "operation", where=ON)},
        SECONDS,
    ),
    graph(
        "Heartbeats, p99",
        {"{{node}}": p99("steersman_node_heartbeat_seconds", "node", where=ON)},
        SECONDS,
        "Until the leader acknowledges. A node that gets none within its lease stops its pods.",
    ),
    graph(
        "Probes",
        {"{{kind}}: {{outcome}}": rate("steersman_node_probes_total", "kind", "outcome", where=ON)},
        EACH_SECOND,
    ),
    graph("Containers started again", {"{{node}}": f"sum by (node) (steersman_node_container_restarts_total{{{ON}}})"}),
    graph(
        "CPU of agents",
        {"{{node}}": f'rate(process_cpu_seconds_total{{job="kubelet", {ON}}}[$__rate_interval])'},
        CORES,
    ),
    graph("Memory of agents", {"{{node}}": f'process_resident_memory_bytes{{job="kubelet", {ON}}}'}, BYTES),
)

WORKLOADS: Final = (
    graph(
        "CPU",
        {"{{pod}}": f"sum by (pod) (namespace_pod:container_cpu_usage_seconds:rate1m{{{IN}}})"},
        CORES,
        stacked=True,
    ),
    graph(
        "Memory",
        {"{{pod}}": f"sum by (pod) (namespace_pod:container_memory_working_set_bytes:sum{{{IN}}})"},
        BYTES,
        stacked=True,
    ),
    graph(
        "Deployments: pods available of those desired",
        {
            "{{namespace}}/{{deployment}}": (
                f"kube_deployment_status_replicas_available{{{IN}}} / (kube_deployment_spec_replicas{{{IN}}} > 0)"
            )
        },
        SHARE,
    ),
    graph("Pods not ready", {"{{namespace}}/{{pod}}": f'kube_pod_status_ready{{condition="false", {IN}}} == 1'}),
    graph(
        "Containers started again", {"{{pod}} {{container}}": f"kube_pod_container_status_restarts_total{{{IN}}} > 0"}
    ),
    graph(
        "What containers wait for",
        {"{{reason}}": f"sum by (reason) (kube_pod_container_status_waiting_reason{{{IN}}})"},
        stacked=True,
    ),
    graph(
        "Held back by CPU limits",
        {
            "{{pod}} {{container}}": f'rate(container_cpu_cfs_throttled_seconds_total{{container!="", {IN}}}[$__rate_interval])'
        },
        SHARE,
        "Seconds that containers had to wait, each second.",
    ),
    graph(
        "Memory used of its limit",
        {
            "{{pod}} {{container}}": (
                f'container_memory_working_set_bytes{{metrics_path="/metrics/cadvisor", container!="", {IN}}} / '
                f'(container_spec_memory_limit_bytes{{container!="", {IN}}} > 0)'
            )
        },
        SHARE,
        "At 100 % the kernel kills the container.",
    ),
    graph(
        "Jobs",
        {
            "active": f"sum(kube_job_status_active{{{IN}}})",
            "succeeded": f"sum(kube_job_status_succeeded{{{IN}}})",
            "failed": f"sum(kube_job_status_failed{{{IN}}})",
        },
        words="Pods of the Jobs that there are.",
    ),
)

NETWORK: Final = (
    graph(
        "Received by pods",
        {
            "{{namespace}}/{{pod}}": rate(
                "container_network_receive_bytes_total", "namespace", "pod", where=f'pod!="", {IN}'
            )
        },
        BYTES_A_SECOND,
    ),
    graph(
        "Sent by pods",
        {
            "{{namespace}}/{{pod}}": rate(
                "container_network_transmit_bytes_total", "namespace", "pod", where=f'pod!="", {IN}'
            )
        },
        BYTES_A_SECOND,
    ),
    graph(
        "Packets lost",
        {
            "received": f"sum(rate(container_network_receive_packets_dropped_total{{{IN}}}[$__rate_interval]))",
            "sent": f"sum(rate(container_network_transmit_packets_dropped_total{{{IN}}}[$__rate_interval]))",
        },
        EACH_SECOND,
    ),
    graph(
        "Services: ready pods",
        {"{{namespace}}/{{endpoint}}": f"kube_endpoint_address_available{{{IN}}}"},
        words="A Service with none refuses connections.",
    ),
    graph("DNS: queries", {"{{rcode}}": rate("steersman_dns_queries_total", "rcode")}, EACH_SECOND, stacked=True),
    graph("DNS: time to answer, p99", {"{{node}}": p99("steersman_dns_seconds", "node")}, SECONDS),
    graph("Services: changing the rules, p99", {"{{node}}": p99("steersman_proxy_sync_seconds", "node")}, SECONDS),
    graph("Services: changes", {"{{node}}": rate("steersman_proxy_services_changed_total", "node")}, EACH_SECOND),
    graph("Pods: joining the network, p99", {"{{node}}": p99("steersman_network_attach_seconds", "node")}, SECONDS),
)

ROUTE: Final = 'envoy_route=~"$route"'
CLUSTERS: Final = "sum by (envoy_cluster_name) (envoy_cluster_membership_total)"
ROUTES: Final = (
    graph(
        "Requests",
        {"{{envoy_route}}": rate("envoy_vhost_route_upstream_rq", "envoy_route", where=ROUTE)},
        EACH_SECOND,
        stacked=True,
    ),
    graph(
        "Requests by answer",
        {"{{envoy_response_code}}": rate("envoy_vhost_route_upstream_rq", "envoy_response_code", where=ROUTE)},
        EACH_SECOND,
        stacked=True,
    ),
    graph(
        "Errors of the server",
        {
            "{{envoy_route}}": rate(
                "envoy_vhost_route_upstream_rq", "envoy_route", where=f'{ROUTE}, envoy_response_code=~"5.."'
            )
            + " / "
            + rate("envoy_vhost_route_upstream_rq", "envoy_route", where=ROUTE)
        },
        SHARE,
    ),
    graph(
        "Time to answer, p99",
        {"{{envoy_route}}": f"{p99('envoy_vhost_route_upstream_rq_time', 'envoy_route', where=ROUTE)} / 1000"},
        SECONDS,
    ),
    graph(
        "Tried again",
        {
            "{{envoy_route}}": unless_none(
                rate("envoy_vhost_route_upstream_rq_retry", "envoy_route", where=ROUTE),
                rate("envoy_vhost_route_upstream_rq", "envoy_route", where=ROUTE),
            )
        },
        EACH_SECOND,
    ),
    graph(
        "Pods left out",
        {
            "{{envoy_cluster_name}}": unless_none(
                "sum by (envoy_cluster_name) (envoy_cluster_outlier_detection_ejections_active)", CLUSTERS
            )
        },
        words="Of the mesh: they failed several times in a row. Counted by each node.",
    ),
    graph(
        "Refused: too many under way",
        {
            "{{envoy_cluster_name}}": unless_none(
                rate("envoy_cluster_upstream_rq_pending_overflow", "envoy_cluster_name"), CLUSTERS
            )
        },
        EACH_SECOND,
    ),
)

OF: Final = f'{IN}, horizontalpodautoscaler=~"$autoscaler"'
AUTOSCALING: Final = (
    graph(
        "Pods",
        {
            "{{horizontalpodautoscaler}}: there are": f"kube_horizontalpodautoscaler_status_current_replicas{{{OF}}}",
            "{{horizontalpodautoscaler}}: wanted": f"kube_horizontalpodautoscaler_status_desired_replicas{{{OF}}}",
            "{{horizontalpodautoscaler}}: at most": f"kube_horizontalpodautoscaler_spec_max_replicas{{{OF}}}",
        },
    ),
    graph(
        "Metrics and their targets",
        {
            (
                "{{horizontalpodautoscaler}}: {{metric_name}} ({{metric_target_type}})"
            ): f"kube_horizontalpodautoscaler_status_target_metric{{{OF}}}",
            (
                "{{horizontalpodautoscaler}}: {{metric_name}} ({{metric_target_type}}), target"
            ): f"kube_horizontalpodautoscaler_spec_target_metric{{{OF}}}",
        },
        words="More pods are started while a metric is above its target.",
    ),
    graph(
        "Able to scale",
        {
            "{{horizontalpodautoscaler}} {{condition}}": f'kube_horizontalpodautoscaler_status_condition{{status="true", {OF}}}'
        },
        words="ScalingActive 0: a metric is missing. ScalingLimited 1: at the minimum or maximum.",
    ),
    graph(
        "Age of what is known of nodes",
        {"{{node}}": "max by (node) (steersman_usage_age_seconds)"},
        SECONDS,
        "Autoscalers see what agents measure at every interval; older than three intervals does not count.",
    ),
    graph(
        "CPU of pods",
        {"{{pod}}": f"sum by (pod) (namespace_pod:container_cpu_usage_seconds:rate1m{{{IN}}})"},
        CORES,
        stacked=True,
    ),
)

NAMESPACE: Final = {"namespace": "label_values(kube_namespace_status_phase, namespace)"}
BOARDS: Final[tuple[tuple[str, str, Mapping[str, str], Sequence[Panel]], ...]] = (
    ("cluster", "Cluster", {}, CLUSTER),
    ("control-plane", "Control plane", {}, CONTROL_PLANE),
    ("scheduling", "Scheduling", {}, SCHEDULING),
    ("nodes", "Nodes", {"node": "label_values(kube_node_info, node)"}, NODES),
    ("workloads", "Workloads", NAMESPACE, WORKLOADS),
    ("network", "Network", NAMESPACE, NETWORK),
    ("routes", "Routes", {"route": "label_values(envoy_vhost_route_upstream_rq, envoy_route)"}, ROUTES),
    (
        "autoscaling",
        "Autoscaling",
        {
            **NAMESPACE,
            "autoscaler": 'label_values(kube_horizontalpodautoscaler_info{namespace=~"$namespace"}, horizontalpodautoscaler)',
        },
        AUTOSCALING,
    ),
)


def board(name: str, title: str, variables: Mapping[str, str], panels: Sequence[Panel]) -> dict[str, Any]:
    """A dashboard's document."""
    made = (
        dashboard.Dashboard(f"Steersman / {title}")
        .uid(f"steersman-{name}")
        .tags(["steersman"])
        .timezone("browser")
        .refresh("10s")
        .time("now-30m", "now")
        .tooltip(DashboardCursorSync.CROSSHAIR)
        .link(
            dashboard.DashboardLink("Steersman")
            .type(DashboardLinkType.DASHBOARDS)
            .tags(["steersman"])
            .as_dropdown(True)
        )
    )
    for variable, query in variables.items():
        every = VariableOption(text="All", value="$__all", selected=True)
        made.with_variable(
            dashboard.QueryVariable(variable)
            .datasource(SOURCE)
            .query(query)
            .include_all(True)
            .multi(True)
            .all_value(".*")
            .current(every)
            .refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)
        )
    numbers = [panel for panel in panels if isinstance(panel, stat.Panel)]
    for place, panel in enumerate(panels, start=1):
        if panel in numbers:
            panel.span(24 // len(numbers))  # one row of them, above all graphs
        made.with_panel(panel.id(place))
    found: dict[str, Any] = json.loads(json.dumps(made.build(), cls=JSONEncoder))
    return found


def files() -> dict[str, str]:
    """File name -> content of every dashboard."""
    return {
        f"{name}.json": json.dumps(board(name, title, variables, panels), indent=1, ensure_ascii=False) + "\n"
        for name, title, variables, panels in BOARDS
    }


def main() -> None:
    """Write the files."""
    for name, content in files().items():
        (FOLDER / name).write_text(content)


if __name__ == "__main__":
    main()
