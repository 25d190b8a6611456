"""The home dashboard."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import controlplane, network, nodes, pods, storage
from steersman_monitoring.grafana.panels import Board, Label, Panel, Value, counted, graph, link, number, table
from steersman_monitoring.grafana.queries import LOST_NODES, READY_NODES, STATE, among, otherwise

PODS: Final = queries.active_pods()
# Without Steersman's rules, Prometheus has no alerts either. A recorded series shows that it has them.
RULES_ARE_LOADED: Final = "group(node:memory_utilization:ratio)"
# Without Watchdog, which always fires, and without the alert that only sums up others for a message.
LISTED: Final = 'alertstate="firing", alertname!="SteersmanApplicationFailing"'
FIRING: Final = f'ALERTS{{{LISTED}, severity!="none"}}'
# An alert's label `object`, as a regular expression -> the dashboard that explains it. The last match counts.
DASHBOARD_OF_OBJECT: Final = {
    ".*": "control-plane",
    "node/.*": "nodes",
    "pod/.*": "pod",
    "(deployment|statefulset|daemonset|job)/.*": "workload",
    "pvc/.*|backups": "storage",
    "hpa/.*": "autoscaling",
    "service/.*": "network",
    "(resourcequota|secret)/.*": "workloads",
}


def _alert_table() -> Panel:
    alerts = FIRING
    for pattern, board in DASHBOARD_OF_OBJECT.items():
        alerts = f'label_replace({alerts}, "board", "{board}", "object", "{pattern}")'
    for label in ("envoy_route", "envoy_cluster_name"):
        alerts = f'label_replace({alerts}, "board", "routes", "{label}", ".+")'
    alerts = f'label_replace({alerts}, "type", "$1", "object", "(.*?)/.*")'
    alerts = f'label_replace({alerts}, "name", "$1", "object", ".*/(.*)")'
    alerts = f'label_replace({queries.labelled(alerts, "scope", "All")}, "scope", "$1", "namespace", "(.+)")'
    details = link("${__data.fields.Board}", namespace="Scope", type="Type", node="Name", workload="Name", pod="Name")
    severities: panels.Words = {
        "critical": ("critical", panels.BAD),
        "warning": ("warning", panels.WARNING),
        "info": ("info", panels.NEUTRAL),
    }
    columns = (
        Label("Alert", "alertname", width=300),
        Label("Severity", "severity", width=90, words=severities),
        Label("Namespace", "namespace", width=180),
        Label("Object", "object", details, width=300),
        Label("Command", "command"),
        Label("Board", "board", hidden=True),
        Label("Scope", "scope", hidden=True),
        Label("Type", "type", hidden=True),
        Label("Name", "name", hidden=True),
    )
    return table(
        "Firing alerts",
        alerts,
        columns,
        "Likely causes come first. Click an object for its dashboard, or run the command.",
        empty="No alert is firing.",
        source=RULES_ARE_LOADED,
        sort="rank",
        height=6,
    )


def _capacity_graph(resource: str, used: str) -> Panel:
    name, unit = pods.RESOURCES[resource]
    on_ready_nodes = f"and on (node) {READY_NODES}"
    lines = {
        "used": f"sum({used} {on_ready_nodes})",
        "requested": otherwise(f"sum({among(queries.declared('requests', resource), PODS)} {on_ready_nodes})", STATE),
        "allocatable": f'sum(kube_node_status_allocatable{{resource="{resource}"}} {on_ready_nodes})',
    }
    return graph(name, lines, unit, "Of the nodes that are Ready: used, requested by their pods, and allocatable.")


NAMESPACES: Final = table(
    "Namespaces",
    PODS,
    (
        pods.NAMESPACE_COLUMN,
        Value("Pods", f"count by (namespace) {PODS}"),
        Value(
            "Not ready",
            f"count by (namespace) {queries.not_ready(PODS)} or 0 * count by (namespace) {PODS}",
            colors=panels.ANY_IS_SUSPECT,
        ),
        *pods.usage_columns(PODS, "namespace"),
    ),
    "A limit is shown only if every container has one.",
    empty="No pods are running.",
)

CLUSTER: Final = Board(
    "cluster",
    "Cluster",
    rows=(
        (
            number(
                "Alerts firing",
                f'count(ALERTS{{{LISTED}, severity!~"info|none"}}) or 0 * {RULES_ARE_LOADED}',
                panels.ANY_IS_BAD,
                description="Alerts with the severity info do not count.",
            ),
            *controlplane.member_numbers(details="control-plane"),
            number("Nodes ready", otherwise(f"count({READY_NODES})", STATE), panels.NEEDS_ONE, details="nodes"),
            number("Nodes not ready", otherwise(f"count({LOST_NODES})", STATE), panels.ANY_IS_BAD, details="nodes"),
            network.failed_requests(details="routes"),
        ),
        (
            *pods.pod_numbers(PODS, details="workloads"),
            storage.fullest_claim(details="storage"),
            storage.fullest_disk(details="storage"),
            storage.last_backup(details="storage"),
        ),
        (_alert_table(),),
        (pods.not_ready_table(PODS), pods.restart_table(PODS)),
        (nodes.node_table(),),
        (NAMESPACES,),
        (
            _capacity_graph("cpu", 'rate(container_cpu_usage_seconds_total{id="/"}[$__rate_interval])'),
            _capacity_graph("memory", 'container_memory_working_set_bytes{id="/"}'),
        ),
        (
            graph(
                "Pods",
                {
                    "ready": otherwise(f"count({among(PODS, queries.READY_PODS)})", STATE),
                    "not ready": otherwise(f"count({queries.not_ready(PODS)})", STATE),
                },
                counted("pods"),
                stacked=True,
            ),
            graph(
                "Alerts over time",
                {
                    "{{alertname}}": f"count by (alertname) ({FIRING}) or on () "
                    + queries.labelled(f"0 * {RULES_ARE_LOADED}", "alertname", "None")
                },
                counted("alerts"),
                stacked=True,
            ),
        ),
    ),
)
