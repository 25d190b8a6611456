"""PromQL that several dashboards share.

A query returns nothing if its source is not scraped, and panels show that as "Unknown". So never write `or vector(0)`,
which reports zero problems during an outage. Use `otherwise`.
"""

from __future__ import annotations

import re
from typing import Final

# Prometheus' jobs.
MEMBERS: Final = "apiserver"
STATE: Final = "kube-state-metrics"
AGENTS: Final = "kubelet"
PROXIES: Final = "envoy"

STATE_PREFIX: Final = "kube_"

# Applications export these names too, such as a second kube-state-metrics or an operator with work queues.
SOURCES: Final = {
    STATE_PREFIX: f'job="{STATE}"',
    "kubelet_": f'job="{AGENTS}"',
    "container_": f'job="{AGENTS}", metrics_path="/metrics/cadvisor"',
    "apiserver_": f'job="{MEMBERS}"',
    "workqueue_": f'job="{MEMBERS}"',
    "steersman_controller_": f'job="{MEMBERS}"',
    "envoy_vhost_": f'job="{PROXIES}"',
    "envoy_cluster_upstream_": f'job="{PROXIES}"',
    "envoy_cluster_outlier_": f'job="{PROXIES}"',
}
METRIC: Final = re.compile(rf"(?<![\w:])(?P<name>(?P<prefix>{'|'.join(SOURCES)})\w+)(?:\{{(?P<matchers>[^{{}}]*)\}})?")

IN_NAMESPACE: Final = 'namespace=~"$namespace"'
READY_NODES: Final = 'kube_node_status_condition{condition="Ready", status="true"} == 1'
LOST_NODES: Final = 'kube_node_status_condition{condition="Ready", status="true"} == 0'
NO_VALUE: Final = -1  # a result that a panel shows as a word, such as "Never"


def from_own_jobs(query: str) -> str:
    """Restrict each metric of a query to the job that scrapes it from Steersman, so that nothing is counted twice."""

    def restrict(metric: re.Match[str]) -> str:
        return f"{metric['name']}{{{both(SOURCES[metric['prefix']], metric['matchers'])}}}"

    return METRIC.sub(restrict, query)


def unless_outdated(query: str) -> str:
    """Drop a result that reads objects' state while there is no leader. Members then serve the last state they knew."""
    if STATE_PREFIX not in query:
        return query
    return f"({query}) unless on () max(steersman_raft_is_leader) == 0"


def both(*matchers: str | None) -> str:
    """Join label matchers, leaving out the empty ones."""
    return ", ".join(filter(None, matchers))


def select(metric: str, *matchers: str) -> str:
    """Return `metric{matchers}`."""
    return metric + "{" + both(*matchers) + "}"


def scraped(job: str) -> str:
    """Return a query that is 1 while a target of the job is up, and otherwise empty."""
    return f'max(up{{job="{job}"}} == 1)'


def otherwise(query: str, job: str, value: int = 0) -> str:
    """Give a query a value for when its source is scraped, but has no such series."""
    return f"{query} or {value} * {scraped(job)}"


def labelled(query: str, label: str, text: str) -> str:
    """Set a label to a fixed text."""
    return f'label_replace({query}, "{label}", "{text}", "", "")'


def copy_label(query: str, source: str, target: str) -> str:
    """Give the label `target` the value of the label `source`."""
    return f'label_replace({query}, "{target}", "$1", "{source}", "(.*)")'


def or_zero_line(query: str, label: str, job: str) -> str:
    """Add a line at zero, with "None" as its `label`, for the times at which a graph has no other line."""
    return f"{query} or on () {labelled(f'0 * {scraped(job)}', label, 'None')}"


def rate(counter: str, by: str = "", where: str = "") -> str:
    """Return a counter's rate per second."""
    return f"sum by ({by}) (rate({counter}{{{where}}}[$__rate_interval]))"


def p99(histogram: str, by: str = "", where: str = "") -> str:
    """Return a histogram's 99th percentile. The comparison drops the NaN of intervals without observations."""
    return f"histogram_quantile(0.99, {rate(f'{histogram}_bucket', both(by, 'le'), where)}) >= 0"


def active_pods(where: str = "") -> str:
    """Return 1 for each pod that has not finished."""
    matchers = both('phase=~"Pending|Running|Unknown"', where)
    return f"(max by (namespace, pod) (kube_pod_status_phase{{{matchers}}}) == 1)"


def among(query: str, pods: str) -> str:
    """Keep the series that belong to these pods."""
    return f"({query} and on (namespace, pod) {pods})"


POD_IS_READY: Final = 'kube_pod_status_ready{condition="true"} == 1'
PODS_ON_LOST_NODES: Final = f"max by (namespace, pod) (kube_pod_info and on (node) {LOST_NODES})"
READY_PODS: Final = f"({POD_IS_READY} unless on (namespace, pod) {PODS_ON_LOST_NODES})"


def not_ready(pods: str) -> str:
    """Return those of the pods that are not ready, or whose node is not."""
    return f"({pods} unless on (namespace, pod) {READY_PODS})"


def pod_status(pods: str) -> str:
    """Return the pods with the labels `node` and `reason`. The reason is the first of these that applies."""
    reasons = (
        labelled(among(PODS_ON_LOST_NODES, active_pods()), "reason", "NodeNotReady"),
        labelled("kube_pod_deletion_timestamp", "reason", "Terminating"),
        labelled("kube_pod_status_unschedulable", "reason", "Unschedulable"),
        "kube_pod_init_container_status_waiting_reason",
        "kube_pod_container_status_waiting_reason",
        labelled(POD_IS_READY, "reason", "Ready"),
        among("kube_pod_container_status_terminated_reason", active_pods()),
        labelled('kube_pod_status_phase{phase="Running"} == 1', "reason", "NotReady"),
        'label_replace(kube_pod_status_phase == 1, "reason", "$1", "phase", "(.*)")',
    )
    reason = f"group by (namespace, pod, reason) ({' or on (namespace, pod) '.join(reasons)})"
    node = "topk by (namespace, pod) (1, kube_pod_info)"
    return f"topk by (namespace, pod) (1, {among(reason, pods)}) * on (namespace, pod) group_left (node) {node}"


def recent_restarts(where: str = "") -> str:
    """Return how often each container that restarted in the last 10 minutes did so."""
    counters = (f"kube_pod_{kind}_status_restarts_total{{{where}}}[10m]" for kind in ("container", "init_container"))
    # `increase` would extrapolate. These counters are never reset, because a new pod has a new label `uid`.
    ordinary, init = (f"max_over_time({counter}) - min_over_time({counter}) > 0" for counter in counters)
    return f"sum by (namespace, pod, container) ({ordinary} or {init})"


def declared(section: str, resource: str, where: str = "") -> str:
    """Return the "requests" or "limits" of each container, and of each init container that runs, such as a sidecar."""
    matchers = both(f'resource="{resource}"', where)
    running = "on (namespace, pod, container) kube_pod_init_container_status_running == 1"
    return (
        f"(kube_pod_container_resource_{section}{{{matchers}}}"
        f" or kube_pod_init_container_resource_{section}{{{matchers}}} and {running})"
    )


def total(query: str, pods: str, by: str) -> str:
    """Add up a query over pods. `by` may name the pods' `workload` and `workload_type`."""
    return f"sum by ({by}) ({query} * on (namespace, pod) group_left (workload, workload_type) {pods})"


def used(resource: str, pods: str, by: str) -> str:
    """Return the pods' usage of "cpu" or "memory"."""
    rules = {
        "cpu": "namespace_pod:container_cpu_usage_seconds:rate1m",
        "memory": "namespace_pod:container_memory_working_set_bytes:sum",
    }
    return total(rules[resource], pods, by)


def requested(resource: str, pods: str, by: str) -> str:
    """Return the pods' requests."""
    return total(declared("requests", resource), pods, by)


def limit(resource: str, pods: str, by: str) -> str:
    """Return the pods' limits. A group in which one container has no limit has none either."""
    limits = declared("limits", resource)
    unlimited = f"(kube_pod_container_info unless on (namespace, pod, container) {limits})"
    return f"{total(limits, pods, by)} unless {total(unlimited, pods, by)}"


def claim_usage(where: str = "") -> str:
    """Return the fraction of each mounted claim that cannot be written any more."""
    available = f"kubelet_volume_stats_available_bytes{{{where}}}"
    return f"max by (namespace, persistentvolumeclaim) (1 - {available} / (kubelet_volume_stats_capacity_bytes > 0))"


def disk_usage(where: str = "") -> str:
    """Return the fraction of each node's disks that cannot be written any more."""
    return f"max by (node, path) (node_path:disk_used:ratio{{{where}}})"
