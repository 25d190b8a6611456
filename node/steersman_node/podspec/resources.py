"""Computes the cgroup settings and OOM scores of a pod and its containers. Pure.

Sources: the kubelet's pkg/kubelet/cm and pkg/kubelet/qos.
"""

from __future__ import annotations

from decimal import Decimal

from steersman.types.core import Container, Pod
from steersman_common.pods.resources import (
    BEST_EFFORT,
    GUARANTEED,
    as_integers,
    effective_limit,
    effective_request,
    enforced_limits,
    limits_of,
    parsed,
    qos_class,
    requests_of,
    sidecars,
    sum_containers,
    total_requests,
)
from steersman_node.runtime.interface import Resources


def resources(pod: Pod, container: Container, node_memory: int) -> Resources:
    """Return a container's cgroup settings and OOM score on a node with `node_memory` bytes."""
    pod_level = parsed(limits_of(pod.spec))  # applies to containers without a limit of their own
    limit = effective_limit(container, "cpu") or pod_level.get("cpu") or 0
    memory = int(effective_limit(container, "memory") or pod_level.get("memory") or 0)
    return Resources(
        cpu_request=int(effective_request(container, "cpu") * 1000) if "cpu" in requests_of(container) else None,
        cpu_limit=int(limit * 1000) or None,
        memory_limit=memory or None,
        oom_score_adj=_oom_score_adj(pod, container, node_memory),
    )


def pod_resources(pod: Pod) -> Resources:
    """Return the settings of the pod's cgroup."""
    limits = enforced_limits(pod)
    return Resources(
        cpu_request=pod_request(pod, "cpu"), cpu_limit=limits.get("cpu"), memory_limit=limits.get("memory")
    )


def larger(left: Resources, right: Resources) -> Resources:
    """Return the larger value of each request and limit."""

    def most(first: int | None, second: int | None) -> int | None:
        return max(first, second) if first is not None and second is not None else None  # None: no bound

    return Resources(
        cpu_request=max(left.cpu_request or 0, right.cpu_request or 0),
        cpu_limit=most(left.cpu_limit, right.cpu_limit),
        memory_limit=most(left.memory_limit, right.memory_limit),
    )


def pod_request(pod: Pod, resource: str) -> int:
    """Return the pod's total request, in millicores or bytes."""
    return as_integers(total_requests(pod)).get(resource, 0)


def _oom_score_adj(pod: Pod, container: Container, node_memory: int) -> int:
    """Rank a container for the OOM killer, which kills the highest score first."""
    qos = qos_class(pod)
    if qos == GUARANTEED or pod.spec.priority_class_name == "system-node-critical":
        return -997
    if qos == BEST_EFFORT:
        return 1000
    request = effective_request(container, "memory")
    # A sidecar ranks no worse than the smallest regular container.
    if any(sidecar.name == container.name for sidecar in sidecars(pod)):
        request = max(request, min(effective_request(regular, "memory") for regular in pod.spec.containers))
    if pod_level := parsed(pod.spec.resources.requests).get("memory"):
        unassigned = max(pod_level - sum_containers(pod, requests_of).get("memory", 0), Decimal(0))
        request += unassigned / (len(pod.spec.containers) + len(pod.spec.init_containers))
    return min(999, max(3, 1000 - 1000 * int(request) // max(1, node_memory)))
