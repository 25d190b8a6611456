"""The dashboards of a namespace's workloads, of one workload, and of autoscalers."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import pods
from steersman_monitoring.grafana.panels import Board, Label, Panel, Value, counted, graph, link, number, table
from steersman_monitoring.grafana.queries import (
    IN_NAMESPACE,
    STATE,
    active_pods,
    among,
    copy_label,
    labelled,
    or_zero_line,
    rate,
    select,
)

OWNERS: Final = "namespace_workload_pod:kube_pod_owner:relabel"
WORKLOAD_LABELS: Final = "namespace, workload_type, workload"
OF_WORKLOAD: Final = f'{IN_NAMESPACE}, workload_type=~"$type", workload=~"$workload"'
NO_PODS: Final = "No pods are running"
PODS: Final = active_pods(IN_NAMESPACE)
CONTAINERS: Final = f'{IN_NAMESPACE}, container!=""'
CONTAINER_LEGEND: Final = "{{namespace}}/{{pod}} {{container}}"

# A workload's type -> the label with its name, and the metric with its number of pods.
DESIRED: Final = {
    "deployment": ("deployment", "kube_deployment_spec_replicas"),
    "statefulset": ("statefulset", "kube_statefulset_replicas"),
    "daemonset": ("daemonset", "kube_daemonset_status_desired_number_scheduled"),
    "job": ("job_name", "kube_job_status_active"),
}
READY: Final = {
    "deployment": ("deployment", "kube_deployment_status_replicas_ready"),
    "statefulset": ("statefulset", "kube_statefulset_status_replicas_ready"),
    "daemonset": ("daemonset", "kube_daemonset_status_number_ready"),
}


def _per_workload(metrics: dict[str, tuple[str, str]], name: str = ".*", kind: str = ".*") -> str:
    """Combine one metric of each type of workload, under the labels that pods' owners have."""
    parts = []
    for workload_type, (label, metric) in metrics.items():
        series = select(metric, IN_NAMESPACE, f'{label}=~"{name}"')
        parts.append(labelled(copy_label(series, label, "workload"), "workload_type", workload_type))
    any_type = " or ".join(parts)
    combined = f"max by ({WORKLOAD_LABELS}) ({any_type})"
    if kind == ".*":
        return combined
    selected_type = labelled("vector(1)", "workload_type", kind)
    return f"({combined} and on (workload_type) {selected_type})"


def _owned_pods(where: str) -> str:
    """Return 1 for each active pod, with the labels of its workload."""
    owners = select(OWNERS, where)
    return among(f"topk by (namespace, pod) (1, {owners})", active_pods(IN_NAMESPACE))


def _workload_table() -> Panel:
    desired, ready = _per_workload(DESIRED), _per_workload(READY)
    types = "|".join(DESIRED)
    owned = _owned_pods(f'{IN_NAMESPACE}, workload_type=~"{types}"')
    active_jobs = _per_workload({"job": DESIRED["job"]})
    listed = f"{desired} unless {active_jobs} == 0"
    columns: tuple[Label | Value, ...] = (
        pods.NAMESPACE_COLUMN,
        Label("Workload", "workload", link("workload", namespace="Namespace", type="Type", workload="Workload"), 200),
        Label("Type", "workload_type", width=110),
        Value("Desired", listed),
        Value("Not ready", f"clamp_min({desired} - {ready}, 0)", colors=panels.ANY_IS_BAD),
        *pods.usage_columns(owned, WORKLOAD_LABELS),
    )
    description = "Deployments, StatefulSets, DaemonSets and running Jobs."
    return table("Workloads", listed, columns, description, empty="There are no workloads.", height=9)


def _usage_by_pod(selected: str, legend: str) -> list[Panel]:
    return [
        graph(
            f"{name} by pod",
            {legend: queries.used(resource, selected, "namespace, pod")},
            unit,
            stacked=True,
            empty=NO_PODS,
        )
        for resource, (name, unit) in pods.RESOURCES.items()
    ]


def _pods_not_ready() -> Panel:
    not_ready = f"count by (namespace) {queries.not_ready(PODS)}"
    lines = {"{{namespace}}": or_zero_line(not_ready, "namespace", STATE)}
    return graph("Pods not ready by namespace", lines, counted("pods"), stacked=True)


def _waiting_containers() -> Panel:
    waiting = select("kube_pod_container_status_waiting_reason", IN_NAMESPACE)
    lines = {"{{reason}}": or_zero_line(f"sum by (reason) ({waiting})", "reason", STATE)}
    return graph("Waiting containers by reason", lines, counted("containers"), stacked=True)


def _restarts() -> Panel:
    restarts = queries.recent_restarts(IN_NAMESPACE)
    lines = {"{{namespace}}": or_zero_line(f"sum by (namespace) ({restarts})", "namespace", STATE)}
    return graph("Container restarts", lines, counted("restarts"), "In the 10 minutes before each point.", stacked=True)


def _jobs() -> Panel:
    active = select("kube_job_status_active", IN_NAMESPACE)
    complete = select("kube_job_complete", 'condition="true"', IN_NAMESPACE)
    failed = select("kube_job_failed", 'condition="true"', IN_NAMESPACE)
    lines = {
        "running": queries.otherwise(f"count({active} > 0)", STATE),
        "complete": queries.otherwise(f"sum({complete})", STATE),
        "failed": queries.otherwise(f"sum({failed})", STATE),
    }
    return graph("Jobs", lines, counted("Jobs"))


def _memory_against_limit() -> Panel:
    used = select("container_memory_working_set_bytes", CONTAINERS)
    limit = select("container_spec_memory_limit_bytes", CONTAINERS)
    return graph(
        "Memory usage / limit",
        {CONTAINER_LEGEND: f"max by ({pods.CONTAINER}) ({used} / ({limit} > 0))"},
        panels.RATIO,
        "At 100% the kernel kills the container.",
        empty="No container has a memory limit",
    )


def _cpu_throttling() -> Panel:
    throttled = rate("container_cpu_cfs_throttled_periods_total", pods.CONTAINER, CONTAINERS)
    periods = rate("container_cpu_cfs_periods_total", pods.CONTAINER, CONTAINERS)
    return graph(
        "CPU throttling",
        {CONTAINER_LEGEND: f"{throttled} / ({periods} > 0)"},
        panels.RATIO,
        "The share of CPU periods in which the container reached its limit.",
        empty="No container has run with a CPU limit",
    )


WORKLOADS: Final = Board(
    "workloads",
    "Workloads",
    variables=pods.NAMESPACE_VARIABLE,
    rows=(
        pods.pod_numbers(PODS),
        (pods.not_ready_table(PODS), pods.restart_table(PODS)),
        (_workload_table(),),
        (pods.pod_table(PODS),),
        pods.usage_graphs(PODS),
        *((panel,) for panel in _usage_by_pod(PODS, "{{namespace}}/{{pod}}")),
        (_pods_not_ready(), _waiting_containers()),
        (_restarts(), _jobs()),
        (_memory_against_limit(),),
        (_cpu_throttling(),),
    ),
)

OWNED: Final = _owned_pods(OF_WORKLOAD)
DESIRED_BY_WORKLOAD: Final = _per_workload(DESIRED, "$workload", "$type")
DESIRED_PODS: Final = f"sum({DESIRED_BY_WORKLOAD})"
OWNERS_IN_NAMESPACE: Final = select(OWNERS, IN_NAMESPACE)
OWNERS_OF_TYPE: Final = select(OWNERS, IN_NAMESPACE, 'workload_type=~"$type"')
WORKLOAD: Final = Board(
    "workload",
    "Workload details",
    variables={
        "namespace": f"label_values({OWNERS}, namespace)",
        "type": f"label_values({OWNERS_IN_NAMESPACE}, workload_type)",
        "workload": f"label_values({OWNERS_OF_TYPE}, workload)",
    },
    single=True,
    rows=(
        (
            number(
                "Pods desired",
                queries.otherwise(DESIRED_PODS, STATE, queries.NO_VALUE),
                panels.INFORMATION,
                words={queries.NO_VALUE: ("Not set", panels.NEUTRAL)},
            ),
            *pods.pod_numbers(OWNED),
        ),
        (pods.pod_table(OWNED, height=7),),
        pods.usage_graphs(OWNED),
        _usage_by_pod(OWNED, "{{pod}}"),
        (
            graph(
                "Replicas",
                {
                    "ready": queries.otherwise(f"count({among(OWNED, queries.READY_PODS)})", STATE),
                    "desired": DESIRED_PODS,
                },
                counted("pods"),
            ),
        ),
        (pods.restart_table(OWNED),),
    ),
)

OF_AUTOSCALER: Final = f'{IN_NAMESPACE}, horizontalpodautoscaler=~"$autoscaler"'
AUTOSCALER: Final = "{{namespace}}/{{horizontalpodautoscaler}}"
NO_AUTOSCALERS: Final = "There are no autoscalers"


def _autoscaler(metric: str, where: str = "") -> str:
    series = select(f"kube_horizontalpodautoscaler_{metric}", OF_AUTOSCALER, where)
    return f"max by (namespace, horizontalpodautoscaler) ({series})"


def _scaled_pods() -> str:
    """Return the pods of the workloads that the selected autoscalers scale."""
    targets = []
    for kind in ("Deployment", "StatefulSet", "ReplicaSet"):
        info = select("kube_horizontalpodautoscaler_info", OF_AUTOSCALER, f'scaletargetref_kind="{kind}"')
        targets.append(labelled(copy_label(info, "scaletargetref_name", "workload"), "workload_type", kind.lower()))
    any_target = " or ".join(targets)
    return f"({_owned_pods(IN_NAMESPACE)} and on ({WORKLOAD_LABELS}) ({any_target}))"


def _metrics_against_targets() -> str:
    current = select("kube_horizontalpodautoscaler_status_target_metric", OF_AUTOSCALER)
    target = select("kube_horizontalpodautoscaler_spec_target_metric", OF_AUTOSCALER)
    return f"{current} / {target}"


AUTOSCALING: Final = Board(
    "autoscaling",
    "Autoscaling",
    variables={
        **pods.NAMESPACE_VARIABLE,
        "autoscaler": f"label_values(kube_horizontalpodautoscaler_info{{{IN_NAMESPACE}}}, horizontalpodautoscaler)",
    },
    rows=(
        (
            table(
                "Autoscalers",
                _autoscaler("info"),
                (
                    pods.NAMESPACE_COLUMN,
                    Label("Autoscaler", "horizontalpodautoscaler"),
                    Value(
                        "Scaling",
                        _autoscaler("status_condition", 'condition="ScalingActive", status="true"'),
                        words={0: ("Inactive", panels.BAD), 1: ("Active", panels.GOOD)},
                    ),
                    Value("Current", _autoscaler("status_current_replicas")),
                    Value("Desired", _autoscaler("status_desired_replicas")),
                    Value("Minimum", _autoscaler("spec_min_replicas")),
                    Value("Maximum", _autoscaler("spec_max_replicas")),
                ),
                "Scaling is inactive if a metric is missing, or the workload was scaled to zero.",
                empty=f"{NO_AUTOSCALERS}.",
                height=5,
            ),
        ),
        (
            graph(
                "Pods",
                {
                    f"{AUTOSCALER}: current": _autoscaler("status_current_replicas"),
                    f"{AUTOSCALER}: desired": _autoscaler("status_desired_replicas"),
                    f"{AUTOSCALER}: maximum": _autoscaler("spec_max_replicas"),
                },
                counted("pods"),
                empty=NO_AUTOSCALERS,
            ),
            graph(
                "Metrics / their targets",
                {AUTOSCALER + ": {{metric_name}}": _metrics_against_targets()},
                panels.RATIO,
                "More pods are started while a metric is above 100% of its target.",
                empty="No autoscaler has metrics",
            ),
        ),
        (
            graph(
                "Pod CPU usage",
                {"{{namespace}}/{{pod}}": queries.used("cpu", _scaled_pods(), "namespace, pod")},
                panels.CORES,
                stacked=True,
                empty="No autoscaler has pods",
            ),
            graph(
                "Age of node metrics",
                {"{{node}}": "max by (node) (steersman_usage_age_seconds)"},
                panels.SECONDS,
                "Agents send usage metrics at every interval. Autoscalers ignore metrics older than three intervals.",
            ),
        ),
    ),
)
