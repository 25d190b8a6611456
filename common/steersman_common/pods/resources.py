"""A pod's total requests and limits, and its QoS class.

Init containers run one at a time, and a sidecar keeps running once it has started. A pod therefore needs the sum of its
containers and sidecars, or of one init container and the sidecars before it, whichever is larger (KEP-753). A pod-level
value replaces that sum (KEP-2837). The runtime's overhead is added last.

Source: k8s.io/component-helpers/resource, and pkg/apis/core/v1/helper/qos.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from math import ceil
from typing import Any, Final

from steersman import quantity
from steersman.types.core import Container, Pod, PodSpec, ResourceRequirements

Quantities = Mapping[str, str | int]  # by resource name, as written in a spec
Amounts = dict[str, Decimal]  # by resource name, in cores, bytes or units

GUARANTEED, BURSTABLE, BEST_EFFORT = "Guaranteed", "Burstable", "BestEffort"
_NONE: Final[Quantities] = {}


def from_spec(spec: Mapping[str, Any]) -> Pod:
    """Return a pod with only the resources of a spec. The rest of the spec does not have to be valid."""

    def resources(owner: Mapping[str, Any]) -> ResourceRequirements:
        fields = owner.get("resources") or {}
        return ResourceRequirements(limits=fields.get("limits") or {}, requests=fields.get("requests") or {})

    def container(fields: Mapping[str, Any]) -> Container:
        return Container(name="", resources=resources(fields), restart_policy=fields.get("restartPolicy"))

    regular, init = (tuple(map(container, spec.get(key) or ())) for key in ("containers", "initContainers"))
    overhead = spec.get("overhead") or {}
    return Pod(spec=PodSpec(containers=regular, init_containers=init, resources=resources(spec), overhead=overhead))


def sidecars(pod: Pod) -> list[Container]:
    return [container for container in pod.spec.init_containers if container.restart_policy == "Always"]


def requests_of(owner: Container | PodSpec) -> Quantities:
    """Return the requests of a container, or the pod-level ones. A missing request defaults to the limit."""
    return owner.resources.limits | owner.resources.requests


def limits_of(owner: Container | PodSpec) -> Quantities:
    return owner.resources.limits


def sum_containers(pod: Pod, quantities_of: Callable[[Container], Quantities]) -> Amounts:
    """Return the most that the pod's containers need at any one time."""
    running: Amounts = {}
    init_peak: Amounts = {}
    for container in pod.spec.init_containers:
        if container.restart_policy == "Always":
            _add(running, quantities_of(container))
        else:
            _raise_to(init_peak, _add(running.copy(), quantities_of(container)))
    for container in pod.spec.containers:
        _add(running, quantities_of(container))
    return _raise_to(running, init_peak)


def total_requests(pod: Pod) -> Amounts:
    """Return the requests of the pod's spec, including its overhead."""
    return _add(sum_containers(pod, requests_of) | parsed(pod.spec.resources.requests), pod.spec.overhead)


def total_limits(pod: Pod) -> Amounts:
    """Return the limits of the pod's spec, including its overhead. A container without a limit adds nothing."""
    total = sum_containers(pod, limits_of) | parsed(pod.spec.resources.limits)
    return _add(total, {name: text for name, text in pod.spec.overhead.items() if total.get(name)})


def reserved_requests(pod: Pod, defaults: Quantities = _NONE) -> Amounts:
    """Return the requests that the scheduler reserves. `defaults` stand in for a container's missing requests.

    During a resize, this is the largest of the desired, allocated and applied requests. The desired requests do not count
    if the resize is infeasible (KEP-1287).
    """
    spec, status = pod.spec, pod.status
    statuses = (*status.init_container_statuses, *status.container_statuses)
    pending = pod.condition("PodResizePending")
    infeasible = pending is not None and pending.reason == "Infeasible"

    def sum_with(reported: Mapping[str, Quantities]) -> Amounts:
        return sum_containers(pod, lambda c: {**defaults, **(reported.get(c.name) or requests_of(c))})

    total = {} if infeasible and statuses else sum_with({})
    if statuses:
        allocated = {s.name: s.allocated_resources for s in statuses if s.allocated_resources}
        applied = allocated | {s.name: s.resources.requests for s in statuses if s.resources and s.resources.requests}
        _raise_to(total, sum_with(allocated))
        if applied != allocated:
            _raise_to(total, sum_with(applied))
    pod_level = spec.resources.requests
    total = _add(total | parsed(pod_level) if pod_level else total, spec.overhead)
    if pod_level and status.resources:  # the agent's report includes the overhead
        in_effect = {name: amount for name, amount in parsed(status.resources.requests).items() if name in pod_level}
        return total | in_effect if infeasible else _raise_to(total, in_effect)
    return total


def qos_class(pod: Pod) -> str:
    """Return the pod's QoS class. Pod-level resources, if there are any, count instead of the containers'."""
    spec = pod.spec
    owners = (spec,) if requests_of(spec) else (*spec.init_containers, *spec.containers)
    pairs = [
        (quantity.parse(requests_of(owner).get(name, 0)), quantity.parse(limits_of(owner).get(name, 0)))
        for owner in owners
        for name in ("cpu", "memory")
    ]
    if not any(request or limit for request, limit in pairs):
        return BEST_EFFORT
    return GUARANTEED if all(limit and request == limit for request, limit in pairs) else BURSTABLE


def parsed(quantities: Quantities) -> Amounts:
    return {name: quantity.parse(text) for name, text in quantities.items()}


def as_integers(amounts: Amounts) -> dict[str, int]:
    """Round amounts up to millicores for CPU, and to whole units for other resources."""
    return {name: ceil(amount * 1000 if name == "cpu" else amount) for name, amount in amounts.items()}


def format_quantity(value: Decimal, like: str = "") -> str:
    """Format an amount as a quantity, with a binary suffix if `like` has one."""
    if like.endswith("i") and value == value.to_integral_value():
        return quantity.canonical(f"{int(value / 1024)}Ki") if value % 1024 == 0 else str(int(value))
    return quantity.canonical(f"{value:f}")


def _add(total: Amounts, quantities: Quantities) -> Amounts:
    for name, text in quantities.items():
        total[name] = total[name] + quantity.parse(text) if name in total else quantity.parse(text)
    return total


def _raise_to(total: Amounts, minimum: Amounts) -> Amounts:
    """Raise each amount in `total` to at least its value in `minimum`, in place."""
    for name, amount in minimum.items():
        if name not in total or total[name] < amount:
            total[name] = amount
    return total


def effective_request(container: Container, resource: str) -> Decimal:
    """Return a container's request, which defaults to its limit."""
    return quantity.parse(requests_of(container).get(resource, 0))


def effective_limit(container: Container, resource: str) -> Decimal:
    """The limit of a resource; 0 when there is none."""
    return quantity.parse(limits_of(container).get(resource, 0))


def pod_totals(pod: Pod) -> ResourceRequirements:
    """Return the pod's total requests and enforced limits, for its status."""
    return ResourceRequirements(requests=_rendered(total_requests(pod)), limits=_rendered(_exact_enforced_limits(pod)))


def _rendered(amounts: Amounts) -> dict[str, str | int]:
    """Format amounts without rounding them, so that the status can be compared with the spec."""
    return {
        name: quantity.canonical(format_quantity(amount, like="" if name == "cpu" else "Ki"))
        for name, amount in sorted(amounts.items())
    }


def enforced_limits(pod: Pod) -> dict[str, int]:
    """Return the total limits that are set for the pod itself, or for every one of its containers."""
    return as_integers(_exact_enforced_limits(pod))


def _exact_enforced_limits(pod: Pod) -> Amounts:
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    return {
        name: limit
        for name, limit in total_limits(pod).items()
        if limit and (name in limits_of(pod.spec) or all(effective_limit(container, name) for container in containers))
    }
