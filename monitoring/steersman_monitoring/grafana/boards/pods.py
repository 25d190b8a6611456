"""The dashboard of one pod, and the panels about pods that other dashboards share."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.panels import Board, Colors, Label, Panel, Value, graph, link, number, table
from steersman_monitoring.grafana.queries import IN_NAMESPACE, STATE, among, otherwise, rate

NAMESPACE_VARIABLE: Final = {"namespace": "label_values(kube_namespace_status_phase, namespace)"}
NAMESPACE_COLUMN: Final = Label("Namespace", "namespace", link("workloads", namespace="Namespace"), width=180)
POD_COLUMN: Final = Label("Pod", "pod", link("pod", namespace="Namespace", pod="Pod"), width=250)
NODE_COLUMN: Final = Label("Node", "node", link("nodes", node="Node"))
STATUS_COLUMN: Final = Label(
    "Status",
    "reason",
    width=150,
    words={"Ready": ("Ready", panels.GOOD), "Succeeded": ("Succeeded", panels.PLAIN)},
    colors=Colors(panels.WARNING),
)
RESOURCES: Final = {"cpu": ("CPU", panels.CORES), "memory": ("Memory", panels.BYTES)}


def pod_numbers(pods: str, details: str = "") -> tuple[Panel, ...]:
    """Count the pods that are ready, those that are not, and their containers that restarted."""
    return (
        number(
            "Pods ready",
            otherwise(f"count({among(pods, queries.READY_PODS)})", STATE),
            Colors(panels.NEUTRAL, {1: panels.GOOD}),
            details=details,
        ),
        number(
            "Pods not ready",
            otherwise(f"count({queries.not_ready(pods)})", STATE),
            panels.ANY_IS_SUSPECT,
            description="Includes pending pods, and the pods of nodes that are not Ready. Finished pods do not count.",
            details=details,
        ),
        number(
            "Containers restarted",
            otherwise(f"count({among(queries.recent_restarts(), pods)})", STATE),
            Colors(panels.GOOD, {1: "yellow"}),  # the cause may be over
            description="In the last 10 minutes.",
            details=details,
        ),
    )


def usage_columns(pods: str, by: str) -> list[Value]:
    """Return table columns with the pods' usage beside their requests and limits."""
    columns = []
    for resource, (name, unit) in RESOURCES.items():
        columns += [
            Value(f"{name} used", queries.used(resource, pods, by), unit),
            Value(f"{name} request", queries.requested(resource, pods, by), unit),
            Value(f"{name} limit", queries.limit(resource, pods, by), unit),
        ]
    return columns


def usage_graphs(pods: str) -> list[Panel]:
    """Plot the pods' total usage beside their requests and limits."""
    return [
        graph(
            name,
            {
                "used": queries.used(resource, pods, ""),
                "requested": queries.requested(resource, pods, ""),
                "limit": queries.limit(resource, pods, ""),
            },
            unit,
            "The limit is shown only if every container has one.",
            empty="No pods are running",
        )
        for resource, (name, unit) in RESOURCES.items()
    ]


def pod_table(pods: str, height: int = 9) -> Panel:
    """List pods with their status and usage."""
    restarts = queries.total("kube_pod_container_status_restarts_total", pods, "namespace, pod")
    columns: tuple[Label | Value, ...] = (
        NAMESPACE_COLUMN,
        POD_COLUMN,
        STATUS_COLUMN,
        NODE_COLUMN,
        Value("Restarts", restarts),
        *usage_columns(pods, "namespace, pod"),
    )
    return table("Pods", queries.pod_status(pods), columns, empty="No pods are running.", height=height)


def restart_table(pods: str) -> Panel:
    """List the containers that restarted recently, with the reason, such as OOMKilled."""
    restarts = among(queries.recent_restarts(), pods)
    reasons = (
        "kube_pod_container_status_last_terminated_reason or kube_pod_init_container_status_last_terminated_reason"
    )
    same_container = "on (namespace, pod, container)"
    return table(
        "Restarts in the last 10 minutes",
        f"({reasons}) and {same_container} {restarts} or {same_container} {restarts}",
        (
            NAMESPACE_COLUMN,
            POD_COLUMN,
            Label("Container", "container"),
            Label("Reason", "reason", colors=Colors(panels.WARNING)),
            Value("Restarts", restarts),
        ),
        empty="No container restarted.",
        height=6,
    )


def not_ready_table(pods: str) -> Panel:
    """List the pods that are not ready, with the reason."""
    return table(
        "Pods that are not ready",
        queries.pod_status(queries.not_ready(pods)),
        (NAMESPACE_COLUMN, POD_COLUMN, STATUS_COLUMN, NODE_COLUMN),
        empty="All pods are ready.",
        height=6,
    )


OF_POD: Final = f'{IN_NAMESPACE}, pod=~"$pod"'
OF_CONTAINERS: Final = f'{OF_POD}, container!=""'
THE_POD: Final = f"group by (namespace, pod) (kube_pod_info{{{OF_POD}}})"
CONTAINER: Final = "namespace, pod, container"
CONTAINER_USAGE: Final = {
    "cpu": rate("container_cpu_usage_seconds_total", CONTAINER, OF_CONTAINERS),
    "memory": f"max by ({CONTAINER}) (container_memory_working_set_bytes{{{OF_CONTAINERS}}})",
}
NOT_RUNNING: Final = "The pod did not run in this time range"


def _container_declared(section: str, resource: str) -> str:
    return f"max by ({CONTAINER}) {queries.declared(section, resource, OF_POD)}"


def _container_state(metric: str, by: str = CONTAINER) -> str:
    return f"max by ({by}) (kube_pod_container_{metric}{{{OF_POD}}} or kube_pod_init_container_{metric}{{{OF_POD}}})"


def _container_table() -> Panel:
    columns: list[Label | Value] = [
        Label("Container", "container"),
        Label("Last exit", "reason", words={"Completed": ("Completed", panels.PLAIN)}),
        Value("Exit code", _container_state("status_last_terminated_exitcode", "container")),
        Value("Restarts", _container_state("status_restarts_total", "container")),
    ]
    for resource, (name, unit) in RESOURCES.items():
        columns += [
            Value(f"{name} used", f"sum by (container) ({CONTAINER_USAGE[resource]})", unit),
            Value(f"{name} request", f"sum by (container) ({_container_declared('requests', resource)})", unit),
            Value(f"{name} limit", f"sum by (container) ({_container_declared('limits', resource)})", unit),
        ]
    exited = _container_state("status_last_terminated_reason", "container, reason")
    rows = f"{exited} or on (container) {_container_state('info', 'container')}"
    return table("Containers", rows, columns, empty="The pod has no containers on a node.", height=5)


def _container_graph(resource: str) -> Panel:
    name, unit = RESOURCES[resource]
    lines = {
        "{{container}}: used": CONTAINER_USAGE[resource],
        "{{container}}: requested": _container_declared("requests", resource),
        "{{container}}: limit": _container_declared("limits", resource),
    }
    return graph(name, lines, unit, empty=NOT_RUNNING)


POD: Final = Board(
    "pod",
    "Pod details",
    variables={
        "namespace": "label_values(kube_pod_info, namespace)",
        "pod": f"label_values(kube_pod_info{{{IN_NAMESPACE}}}, pod)",
    },
    single=True,
    rows=(
        (
            table(
                "Status",
                queries.labelled(queries.pod_status(THE_POD), "command", "steer why -n $namespace pod/$pod"),
                (NAMESPACE_COLUMN, STATUS_COLUMN, NODE_COLUMN, Label("Command", "command")),
                empty="The pod does not exist any more.",
                height=4,
            ),
        ),
        (_container_table(),),
        (_container_graph("cpu"), _container_graph("memory")),
        (
            graph(
                "CPU throttling",
                {
                    "{{container}}": f"{rate('container_cpu_cfs_throttled_periods_total', CONTAINER, OF_CONTAINERS)}"
                    f" / ({rate('container_cpu_cfs_periods_total', CONTAINER, OF_CONTAINERS)} > 0)"
                },
                panels.RATIO,
                "The share of CPU periods in which the container reached its limit.",
                empty="No container has run with a CPU limit",
            ),
            graph(
                "Restarts since the pod was created",
                {"{{container}}": _container_state("status_restarts_total")},
                panels.counted("restarts"),
                empty=NOT_RUNNING,
            ),
        ),
        (
            graph(
                "Network",
                {
                    "received": rate("container_network_receive_bytes_total", "namespace, pod", OF_POD),
                    "sent": rate("container_network_transmit_bytes_total", "namespace, pod", OF_POD),
                },
                panels.BYTES_PER_SECOND,
                empty=NOT_RUNNING,
            ),
            graph(
                "Claim usage",
                {
                    "{{persistentvolumeclaim}}": f"{queries.claim_usage(IN_NAMESPACE)}"
                    " and on (namespace, persistentvolumeclaim)"
                    f" kube_pod_spec_volumes_persistentvolumeclaims_info{{{OF_POD}}}"
                },
                panels.RATIO,
                empty="The pod has no claims",
            ),
        ),
    ),
)
