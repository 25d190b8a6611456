"""Computes a pod's QoS class, resource limits and OOM score. Pure.

What the pod's own `spec.resources` says takes precedence over the sum of its containers' (KEP-2837), and a container
without a limit of its own may use as much as the pod.

Sources: k8s.io/kubernetes/pkg/apis/core/v1/helper/qos and pkg/kubelet/qos.
"""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal

from node.runtime.interface import Resources
from steersman import quantity
from steersman.types.core import Container, Pod, ResourceRequirements

GUARANTEED, BURSTABLE, BEST_EFFORT = "Guaranteed", "Burstable", "BestEffort"


def effective_limit(container: Container, resource: str) -> Decimal:
    """The limit of a resource; 0 when there is none."""
    return _limit(container.resources, resource)


def effective_request(container: Container, resource: str) -> Decimal:
    """What is requested; a limit without a request is a request of as much (Kubernetes' default)."""
    return _request(container.resources, resource)


def _limit(requirements: ResourceRequirements, resource: str) -> Decimal:
    return quantity.parse(requirements.limits.get(resource, "0"))


def _request(requirements: ResourceRequirements, resource: str) -> Decimal:
    return quantity.parse(requirements.requests.get(resource, requirements.limits.get(resource, "0")))


def qos_class(pod: Pod) -> str:
    """Guaranteed when every container limits cpu and memory and requests as much, BestEffort when none says anything; the pod
    itself counts alone when it says something.
    """
    whole = pod.spec.resources
    every = [one.resources for one in (*pod.spec.containers, *pod.spec.init_containers)]
    amounts = [
        (_request(one, resource), _limit(one, resource))
        for one in ([whole] if whole.requests or whole.limits else every)
        for resource in ("cpu", "memory")
    ]
    if not any(request or limit for request, limit in amounts):
        return BEST_EFFORT
    return GUARANTEED if all(limit and request == limit for request, limit in amounts) else BURSTABLE


def resources(pod: Pod, container: Container, node_memory: int) -> Resources:
    """What the runtime enforces for a container on a node with `node_memory` bytes."""
    whole = pod.spec.resources
    limit = effective_limit(container, "cpu") or _limit(whole, "cpu")
    memory = int(effective_limit(container, "memory") or _limit(whole, "memory"))
    return Resources(
        cpu_request=int(effective_request(container, "cpu") * 1000) or None,
        cpu_limit=int(limit * 1000) or None,
        memory_limit=memory or None,
        oom_score_adj=_oom_score_adj(pod, container, node_memory),
    )


def pod_resources(pod: Pod) -> Resources:
    """What the runtime enforces for all containers of a pod together; a limit only where the pod or each of them has one.

    What counts is the most that runs at once: all containers and sidecars, or an init container beside the sidecars before it.
    """
    cpu, memory = (_whole_limit(pod, resource) for resource in ("cpu", "memory"))
    return Resources(
        cpu_request=int(_whole_request(pod, "cpu") * 1000),
        cpu_limit=int(cpu * 1000) if cpu is not None else None,
        memory_limit=int(memory) if memory is not None else None,
    )


def larger(one: Resources, other: Resources) -> Resources:
    """The smallest limits that cover both."""

    def most(first: int | None, second: int | None) -> int | None:
        return max(first, second) if first is not None and second is not None else None  # None: no bound

    return Resources(
        cpu_request=max(one.cpu_request or 0, other.cpu_request or 0),
        cpu_limit=most(one.cpu_limit, other.cpu_limit),
        memory_limit=most(one.memory_limit, other.memory_limit),
    )


def pod_requests(pod: Pod) -> dict[str, int]:
    """What a pod takes of its node's cpu, in thousandths, and memory, in bytes."""
    return {
        name: int(scale * (_whole_request(pod, name) + quantity.parse(pod.spec.overhead.get(name, "0"))))
        for name, scale in (("cpu", 1000), ("memory", 1))
    }


def pod_request(pod: Pod, resource: str) -> int:
    """A pod's request of memory or ephemeral storage, in bytes, with its overhead."""
    return int(_whole_request(pod, resource) + quantity.parse(pod.spec.overhead.get(resource, "0")))


def pod_totals(pod: Pod) -> ResourceRequirements:
    """The requests and limits of the pod as a whole, with its overhead. A limit appears only if it bounds the whole pod."""
    spec, totals = pod.spec, ResourceRequirements()
    sources = (spec.resources, *(container.resources for container in (*spec.init_containers, *spec.containers)))
    for name in sorted({*spec.overhead, *(name for source in sources for name in (*source.requests, *source.limits))}):
        overhead = quantity.parse(spec.overhead.get(name, "0"))
        totals.requests[name] = _rendered(name, _whole_request(pod, name) + overhead)
        if (limit := _whole_limit(pod, name)) is not None:
            totals.limits[name] = _rendered(name, limit + overhead)
    return totals


def _rendered(resource: str, value: Decimal) -> str:
    return quantity.canonical(quantity.render(resource, quantity.amount(resource, f"{value:f}")))


def _whole_request(pod: Pod, resource: str) -> Decimal:
    return _request(pod.spec.resources, resource) or _together(pod, resource, effective_request)


def _whole_limit(pod: Pod, resource: str) -> Decimal | None:
    if own := _limit(pod.spec.resources, resource):
        return own
    every = (*pod.spec.containers, *pod.spec.init_containers)
    limited = all(effective_limit(container, resource) for container in every)
    return _together(pod, resource, effective_limit) if limited else None


def _together(pod: Pod, resource: str, amount: Callable[[Container, str], Decimal]) -> Decimal:
    sidecars = peak = Decimal(0)
    for container in pod.spec.init_containers:
        peak = max(peak, sidecars + amount(container, resource))
        if container.restart_policy == "Always":
            sidecars += amount(container, resource)
    return max(peak, sidecars + sum(amount(container, resource) for container in pod.spec.containers))


def _oom_score_adj(pod: Pod, container: Container, node_memory: int) -> int:
    """The kubelet's ranking: Guaranteed last, BestEffort first, Burstable by how much of the node it asked for."""
    match qos_class(pod):
        case "Guaranteed":
            return -997
        case "BestEffort":
            return 1000
    # what the pod requests beyond its containers counts for each of them alike
    spare = _whole_request(pod, "memory") - _together(pod, "memory", effective_request)
    containers = len(pod.spec.containers) + len(pod.spec.init_containers)
    request = int(effective_request(container, "memory") + spare / containers)
    return min(999, max(3, 1000 - 1000 * request // max(1, node_memory)))
