"""ResourceQuota admission: computes an object's usage and checks it against the namespace's quotas. Pure.

`steersman_control.api.writes.quota` updates `status.used` in the same transaction as the counted object. The value is therefore
exact: concurrent creations cannot exceed a quota, and a deletion frees it at once. Events are not counted.
Source: Kubernetes' quota evaluators and their messages.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman.errors import ApiError, forbidden
from steersman_common.pods.resources import Amounts, format_quantity, from_spec, qos_class, total_limits, total_requests
from steersman_common.volumes import classes
from steersman_control.registry import Resource
from steersman_control.registry.kinds.pods.lifecycle import FINISHED
from steersman_control.registry.kinds.quotas import COMPUTE, STORAGE, STORAGE_CLASS_SUFFIX

Objects = Callable[[Resource, str], Sequence[Mapping[str, Any]]]  # lists the objects of a kind in a namespace
# A quota can count these resources by their plain name, without the `count/` prefix.
LEGACY: Final = frozenset(
    ("configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers", "resourcequotas", "secrets", "services")
)
# A quota on these resources requires every container to specify them.
MUST_SPECIFY: Final = ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory")
ONE: Final = Decimal(1)
DEVICE_CLASS_SUFFIX: Final = ".deviceclass.resource.k8s.io/devices"
MAX_CLAIM_DEVICES: Final = 32  # Kubernetes' limit per claim; a request for all devices is charged this many


def is_counted(resource: Resource) -> bool:
    """Whether quotas can count objects of this resource."""
    return resource.namespaced and not resource.virtual and resource.kind != "Event"


def usage(resource: Resource, document: Mapping[str, Any]) -> Amounts:
    """One object's usage of every resource that a quota can limit."""
    counted = {f"count/{resource.qualified}": ONE}
    if not resource.group and resource.plural in LEGACY:
        counted[resource.plural] = ONE
    match resource.qualified:
        case "pods":
            if _is_finished(document):
                counted.pop("pods")
                return counted
            counted |= _pod_usage(document["spec"])
        case "services":
            counted |= _service_usage(document.get("spec", {}))
        case "persistentvolumeclaims":
            counted |= _claim_usage(document)
        case "resourceclaims.resource.k8s.io":
            counted |= _device_usage(document)
    return counted


def _is_finished(pod: Mapping[str, Any]) -> bool:
    return pod.get("status", {}).get("phase") in FINISHED


def _pod_usage(spec: Mapping[str, Any]) -> Amounts:
    counted: Amounts = {}
    for name, amount in total_requests(from_spec(spec)).items():
        counted[f"requests.{name}"] = amount
        if name in COMPUTE or name.startswith("hugepages-"):
            counted[name] = amount
    for name, amount in total_limits(from_spec(spec)).items():
        counted[f"limits.{name}"] = amount
    return counted


def _service_usage(spec: Mapping[str, Any]) -> Amounts:
    ports, kind = Decimal(len(spec.get("ports", ()))), spec.get("type")
    if kind == "LoadBalancer":
        if spec.get("allocateLoadBalancerNodePorts") is False:
            ports = Decimal(sum(bool(port.get("nodePort")) for port in spec.get("ports", ())))
        return {"services.loadbalancers": ONE, "services.nodeports": ports}
    return {"services.nodeports": ports} if kind == "NodePort" else {}


def allocated_storage(claim: Mapping[str, Any]) -> str:
    """Return the size to which a claim's volume is being expanded, or was last expanded."""
    return str(claim.get("status", {}).get("allocatedResources", {}).get("storage", "0"))


def _claim_usage(claim: Mapping[str, Any]) -> Amounts:
    requested = quantity.parse(claim["spec"].get("resources", {}).get("requests", {}).get("storage", "0"))
    # After a failed expansion the request can be lowered, while the volume may keep its larger size.
    requested = max(requested, quantity.parse(allocated_storage(claim)))
    counted = {STORAGE: requested}
    name = classes.class_name(claim)
    if name:
        counted[f"{name}{STORAGE_CLASS_SUFFIX}{STORAGE}"] = requested
        counted[f"{name}{STORAGE_CLASS_SUFFIX}persistentvolumeclaims"] = ONE
    return counted


def _device_usage(claim: Mapping[str, Any]) -> Amounts:
    """The most devices of each class that a ResourceClaim can get."""
    total: Counter[str] = Counter()
    for request in claim["spec"].get("devices", {}).get("requests") or ():
        largest: Counter[str] = Counter()
        for choice in request.get("firstAvailable") or (request.get("exactly", {}),):
            count = MAX_CLAIM_DEVICES if choice.get("allocationMode") == "All" else choice.get("count", 0)
            largest |= Counter({choice.get("deviceClassName", ""): count})
        total += largest
    return {name + DEVICE_CLASS_SUFFIX: Decimal(count) for name, count in total.items()}


def attributes_classes(claim: Mapping[str, Any]) -> set[str]:
    """The VolumeAttributesClasses that a claim requests, has, or is changing to."""
    status = claim.get("status", {})
    names = (
        claim.get("spec", {}).get("volumeAttributesClassName"),
        status.get("currentVolumeAttributesClassName"),
        status.get("modifyVolumeStatus", {}).get("targetVolumeAttributesClassName"),
    )
    return {name for name in names if name}


# --- scopes ---------------------------------------------------------------------------------------------------------


def concerns(quota: Mapping[str, Any], resource: Resource, document: Mapping[str, Any]) -> bool:
    """Whether a quota's scopes include this object."""
    spec = quota["spec"]
    terms = [(scope, "Exists", ()) for scope in spec.get("scopes", ())]
    terms += [
        (term.get("scopeName", ""), term.get("operator", ""), term.get("values", ()))
        for term in spec.get("scopeSelector", {}).get("matchExpressions", ())
    ]
    return all(_in_scope(resource, document, *term) for term in terms)


def _in_scope(
    resource: Resource, document: Mapping[str, Any], scope: str, operator: str, values: Iterable[str]
) -> bool:
    spec = document.get("spec", {})
    if scope == "VolumeAttributesClass":
        return resource.qualified == "persistentvolumeclaims" and any(
            _matches_operator(name, operator, values) for name in attributes_classes(document) or ("",)
        )
    if resource.qualified != "pods":
        return False
    match scope:
        case "Terminating":
            return bool(spec.get("activeDeadlineSeconds", -1) >= 0)
        case "NotTerminating":
            return bool(spec.get("activeDeadlineSeconds", -1) < 0)
        case "BestEffort":
            return qos_class(from_spec(spec)) == "BestEffort"
        case "NotBestEffort":
            return qos_class(from_spec(spec)) != "BestEffort"
        case "PriorityClass":
            return _matches_operator(spec.get("priorityClassName", ""), operator, values)
        case "CrossNamespacePodAffinity":
            return _crosses_namespaces(spec.get("affinity", {}))
    return False


def _matches_operator(class_name: str, operator: str, values: Iterable[str]) -> bool:
    match operator:
        case "In":
            return class_name in values
        case "NotIn":
            return class_name not in values
        case "DoesNotExist":
            return not class_name
    return bool(class_name)


def _crosses_namespaces(affinity: Mapping[str, Any]) -> bool:
    for kind in ("podAffinity", "podAntiAffinity"):
        terms = affinity.get(kind, {})
        preferred = [
            term.get("podAffinityTerm", {}) for term in terms.get("preferredDuringSchedulingIgnoredDuringExecution", ())
        ]
        for term in (*terms.get("requiredDuringSchedulingIgnoredDuringExecution", ()), *preferred):
            if term.get("namespaces") or term.get("namespaceSelector") is not None:
                return True
    return False


# --- counting -------------------------------------------------------------------------------------------------------


def counted(quota: Mapping[str, Any], resources: Iterable[Resource], objects: Objects) -> Document:
    """Compute a quota's status from the existing objects."""
    hard, namespace = quota["spec"].get("hard", {}), quota["metadata"]["namespace"]
    total: Amounts = dict.fromkeys(hard, Decimal(0))
    for resource in resources:
        if resource.duplicate_of or not is_counted(resource) or not _may_count(resource, hard):
            continue
        for document in objects(resource, namespace):
            if concerns(quota, resource, document):
                for name, amount in usage(resource, document).items():
                    if name in total:
                        total[name] += amount
    return {"hard": dict(hard), "used": {name: _text(name, total[name]) for name in hard}}


def _text(name: str, amount: Decimal) -> str:
    """Format a usage. Bytes get the shorter of the binary and the decimal form, which is the form that users wrote."""
    is_bytes = name.endswith(("memory", "storage")) or "hugepages-" in name
    decimal = format_quantity(amount)
    return min(format_quantity(amount, "Ki"), decimal, key=len) if is_bytes else decimal


def _may_count(resource: Resource, hard: Mapping[str, Any]) -> bool:
    """Whether objects of this resource can count towards any of these names, so that other resources can be skipped."""
    if f"count/{resource.qualified}" in hard:
        return True
    if resource.qualified == "pods":
        return any(
            name == "pods" or name in COMPUTE or name.startswith(("requests.", "limits.", "hugepages-"))
            for name in hard
        )
    if resource.qualified == "resourceclaims.resource.k8s.io":
        return any(name.endswith(DEVICE_CLASS_SUFFIX) for name in hard)
    if resource.qualified in ("services", "persistentvolumeclaims"):
        return any(
            resource.plural in name or name == STORAGE or STORAGE_CLASS_SUFFIX in name or "services." in name
            for name in hard
        )
    return not resource.group and resource.plural in hard


def charged(
    quota: Document,
    resource: Resource,
    before: Mapping[str, Any] | None,
    after: Mapping[str, Any] | None,
    *,
    force: bool = False,
) -> Document | ApiError | None:
    """Charge a quota for an object's change. `before` is None for a creation, and `after` for a deletion.

    Return the updated quota, an error, or None if the usage is the same. Only an increase can exceed the quota, and
    `force` allows that too.
    """
    status = quota.get("status", {})
    hard, used = quota["spec"].get("hard", {}), status.get("used", {})
    new_usage = _usage_in_quota(quota, resource, after, hard)
    old_usage = _usage_in_quota(quota, resource, before, hard)
    names = sorted(name for name in {**new_usage, **old_usage} if new_usage.get(name) != old_usage.get(name))
    if after is not None and before is None and (problem := _unspecified(quota, resource, after)):
        return _quota_error(resource, after, problem)
    if not names:
        return None
    delta = {name: new_usage.get(name, Decimal(0)) - old_usage.get(name, Decimal(0)) for name in names}
    current = {name: quantity.parse(used.get(name, "0")) for name in names}
    exceeded = [name for name in names if delta[name] > 0 and current[name] + delta[name] > quantity.parse(hard[name])]
    if exceeded and after is not None and not force:
        amounts = {
            "requested": {name: _text(name, delta[name]) for name in exceeded},
            "used": {name: used.get(name, "0") for name in exceeded},
            "limited": {name: hard[name] for name in exceeded},
        }
        text = ", ".join(f"{key}: {','.join(f'{n}={v}' for n, v in values.items())}" for key, values in amounts.items())
        return _quota_error(resource, after, f"exceeded quota: {quota['metadata']['name']}, {text}")
    new_used = {
        **used,
        **{name: _text(name, max(current[name] + delta[name], Decimal(0))) for name in names},
    }
    return {**quota, "status": {**status, "used": new_used}}


def _usage_in_quota(
    quota: Mapping[str, Any], resource: Resource, document: Mapping[str, Any] | None, hard: Mapping[str, Any]
) -> Amounts:
    if document is None or not concerns(quota, resource, document):
        return {}
    return {name: amount for name, amount in usage(resource, document).items() if name in hard}


def _unspecified(quota: Mapping[str, Any], resource: Resource, document: Mapping[str, Any]) -> str | None:
    """Describe the requests and limits that a quota requires and the pod lacks, or return None."""
    if resource.qualified != "pods" or not concerns(quota, resource, document):
        return None
    hard, missing = quota["spec"].get("hard", {}), []
    spec = document["spec"]
    if any(spec.get("resources", {}).get(kind) for kind in ("requests", "limits")):
        return None  # with pod-level resources, Kubernetes requires nothing of the containers
    for name in sorted(set(MUST_SPECIFY) & set(hard)):
        kind, _, resource_name = name.rpartition(".")
        kind = kind or "requests"
        names = [
            container.get("name", "")
            for container in (*spec.get("containers", ()), *spec.get("initContainers", ()))
            if resource_name not in container.get("resources", {}).get(kind, {})
        ]
        if names:
            missing.append(f"{name} for: {','.join(sorted(names))}")
    return f"failed quota: {quota['metadata']['name']}: must specify {'; '.join(missing)}" if missing else None


def _quota_error(resource: Resource, document: Mapping[str, Any], why: str) -> ApiError:
    metadata = document["metadata"]
    name = str(metadata.get("name") or metadata.get("generateName") or "")
    return forbidden(resource.plural, name, why, group=resource.group)
