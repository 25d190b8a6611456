"""The dashboard of the nodes and their agents."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import pods
from steersman_monitoring.grafana.panels import Board, Panel, Value, counted, graph, table
from steersman_monitoring.grafana.queries import active_pods, among, p99, rate

ON_NODE: Final = 'node=~"$node", node!=""'  # "All" would also match the pods without a node
NO_STARTS: Final = "No pod started in this time range"
PRESSURE: Final = 'condition=~"(Memory|Disk|PID)Pressure", status="true"'


def _pods_on(where: str) -> str:
    return among(f"kube_pod_info{{{where}}}", active_pods())


def node_table(where: str = 'node!=""') -> Panel:
    """List nodes with their status, and their usage beside their pods' requests."""

    def of_nodes(metric: str, matchers: str = "") -> str:
        return f"max by (node) ({metric}{{{queries.both(where, matchers)}}})"

    def share(title: str, query: str) -> Value:
        return Value(title, query, panels.RATIO, colors=panels.FULLNESS)

    def with_health(matchers: str) -> str:
        health = f'steersman_object_health{{group="", kind="Node", {matchers}}}'
        return f'(max by (node) (label_join({health}, "node", "", "name")) and {ready})'

    ready = of_nodes("kube_node_status_condition", 'condition="Ready", status="true"')
    under_pressure = with_health('reason="Pressure"')
    failing = with_health('state="wrong"')
    status = (
        f"{ready} == 0"
        f" or 2 * {under_pressure}"
        f" or 4 * {failing}"
        f" or 3 * ({of_nodes('kube_node_spec_unschedulable')} == 1)"
        f" or {ready}"
    )
    words: panels.Words = {
        0: ("NotReady", panels.BAD),
        1: ("Ready", panels.GOOD),
        2: ("Under pressure", panels.WARNING),
        3: ("Cordoned", panels.NEUTRAL),
        4: ("Failing", panels.BAD),
    }
    columns = (
        pods.NODE_COLUMN,
        Value("Status", status, words=words),
        Value("Pods", f"count by (node) {_pods_on(where)} or 0 * {ready}"),
        share("CPU used", of_nodes("node:cpu_utilization:ratio_rate1m")),
        Value("CPU requested", of_nodes("node:container_requests:ratio", 'resource="cpu"'), panels.RATIO),
        share("Memory used", of_nodes("node:memory_utilization:ratio")),
        Value("Memory requested", of_nodes("node:container_requests:ratio", 'resource="memory"'), panels.RATIO),
        Value("Disk used", of_nodes("node_path:disk_used:ratio"), panels.RATIO, colors=panels.DISK_FULLNESS),
    )
    return table("Nodes", of_nodes("kube_node_info"), columns, empty="There are no nodes.", height=6)


def _pod_traffic(direction: str) -> str:
    return rate(f"container_network_{direction}_bytes_total", "node", f'pod!="", {ON_NODE}')


NODES: Final = Board(
    "nodes",
    "Nodes",
    variables={"node": "label_values(kube_node_info, node)"},
    rows=(
        (node_table(ON_NODE),),
        (pods.pod_table(f"group by (namespace, pod) {_pods_on(ON_NODE)}"),),
        (
            graph("CPU used", {"{{node}}": f"node:cpu_utilization:ratio_rate1m{{{ON_NODE}}}"}, panels.RATIO),
            graph("Memory used", {"{{node}}": f"node:memory_utilization:ratio{{{ON_NODE}}}"}, panels.RATIO),
        ),
        (
            graph("Disk used", {"{{node}} {{path}}": queries.disk_usage(ON_NODE)}, panels.RATIO),
            graph(
                "Network traffic of pods",
                {"{{node}}: received": _pod_traffic("receive"), "{{node}}: sent": _pod_traffic("transmit")},
                panels.BYTES_PER_SECOND,
                empty="No pods are running",
            ),
        ),
        (
            graph(
                "Nodes with problems",
                {
                    "NotReady": f'sum(1 - kube_node_status_condition{{condition="Ready", status="true", {ON_NODE}}})',
                    "{{condition}}": f"sum by (condition) (kube_node_status_condition{{{PRESSURE}, {ON_NODE}}})",
                },
                counted("nodes"),
            ),
            graph(
                "Pods ready",
                {
                    "{{node}}": f"count by (node) {among(f'kube_pod_info{{{ON_NODE}}}', queries.READY_PODS)}"
                    f" or 0 * group by (node) (kube_node_info{{{ON_NODE}}})"
                },
                counted("pods"),
                stacked=True,
            ),
        ),
        (
            graph(
                "Container restarts",
                {"{{node}}": f"round(increase(steersman_node_container_restarts_total{{{ON_NODE}}}[10m]))"},
                counted("restarts"),
                "In the 10 minutes before each point.",
            ),
            graph(
                "Probes",
                {"{{kind}}: {{outcome}}": rate("steersman_node_probes_total", "kind, outcome", ON_NODE)},
                counted("probes/s"),
                empty="No pod has a probe",
            ),
        ),
        (
            graph(
                "Pod startup latency, p99",
                {"{{phase}}": p99("steersman_node_pod_start_phase_seconds", "phase", ON_NODE)},
                panels.SECONDS,
                "Time from assignment to running, in total and by phase.",
                empty=NO_STARTS,
            ),
            graph(
                "containerd call latency, p99",
                {"{{operation}}": p99("steersman_runtime_operation_seconds", "operation", ON_NODE)},
                panels.SECONDS,
                empty="No calls in this time range",
            ),
        ),
        (
            graph(
                "Heartbeat latency, p99",
                {"{{node}}": p99("steersman_node_heartbeat_seconds", "node", ON_NODE)},
                panels.SECONDS,
                "Time until the leader acknowledges. A node whose lease expires stops its fenced pods.",
            ),
            graph(
                "Agent CPU usage",
                {"{{node}}": rate("process_cpu_seconds_total", "node", f'job="kubelet", {ON_NODE}')},
                panels.CORES,
            ),
            graph(
                "Agent memory usage",
                {"{{node}}": f'process_resident_memory_bytes{{job="kubelet", {ON_NODE}}}'},
                panels.BYTES,
            ),
        ),
    ),
)
