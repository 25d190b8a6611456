"""Rules for the status of workloads, and for the conditions and load balancer addresses that several kinds have.

Source: Kubernetes' core, apps and meta validation.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList, at

REASON_MAX: Final = 1024  # bytes
MESSAGE_MAX: Final = 32 << 10  # bytes
INGRESS_PATH: Final = "status.loadBalancer.ingress"
# The counts of a workload's status that are part of `replicas`.
_PARTIAL_COUNTS: Final = (
    "fullyLabeledReplicas",
    "currentReplicas",
    "updatedReplicas",
    "readyReplicas",
    "availableReplicas",
)
_reason = re.compile(r"[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?").fullmatch


def validate_workload_status(new: Document, old: Document, errors: ErrorList) -> None:
    """Check the counts of a Deployment, ReplicaSet, ReplicationController, StatefulSet or DaemonSet."""
    status = new["status"]
    with errors.stricter():
        for name, value in status.items():
            errors.at_least(f"status.{name}", value, 0)
        for name in _PARTIAL_COUNTS:
            if status.get(name, 0) > status.get("replicas", 0):
                errors.invalid(f"status.{name}", status.get(name, 0), "cannot be greater than status.replicas")
        available = status.get("availableReplicas", 0)
        if available > status.get("readyReplicas", 0):
            errors.invalid("status.availableReplicas", available, "cannot be greater than readyReplicas")
        collisions, old_collisions = status.get("collisionCount"), value_at(old, ("status", "collisionCount"))
        if old_collisions is not None and (collisions is None or collisions < old_collisions):
            errors.invalid("status.collisionCount", collisions or 0, "cannot be decremented")


def validate_conditions(conditions: Sequence[Mapping[str, Any]], path: str, errors: ErrorList) -> None:
    """Check a list of meta/v1 Conditions."""
    types: set[str] = set()
    for index, condition in enumerate(conditions):
        item_path = at(path, index)
        errors.unique(item_path, condition.get("type", ""), types)
        errors.required_format(f"{item_path}.type", condition.get("type"), formats.qualified_name)
        errors.required_one_of(f"{item_path}.status", condition.get("status"), ("False", "True", "Unknown"))
        errors.at_least(f"{item_path}.observedGeneration", condition.get("observedGeneration"), 0)
        errors.required_fields(item_path, condition, ("lastTransitionTime",))
        errors.required_format(f"{item_path}.reason", condition.get("reason"), _reason_problem)
        for name, limit in (("reason", REASON_MAX), ("message", MESSAGE_MAX)):
            if len(condition.get(name, "").encode()) > limit:
                errors.too_long(f"{item_path}.{name}", limit)


def _reason_problem(reason: str) -> str | None:
    if _reason(reason):
        return None
    return "must start with a letter, have only letters, digits and '_,:', and not end with ',' or ':' (e.g. 'MyName')"


def balancer_ingress(document: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    """Return the load balancer's addresses in the status of a Service or Ingress."""
    return value_at(document, INGRESS_PATH.split(".")) or ()


def validate_balancer_addresses(new: Document, _old: Document, errors: ErrorList) -> None:
    """Check the load balancer's addresses in the status of a Service or Ingress."""
    with errors.stricter():
        for index, entry in enumerate(balancer_ingress(new)):
            path = at(INGRESS_PATH, index)
            if address := entry.get("ip"):
                errors.format(f"{path}.ip", address, formats.ip_address(address))
            if hostname := entry.get("hostname"):
                errors.format(f"{path}.hostname", hostname, formats.dns_subdomain(hostname))
                if formats.ip_address(hostname) is None:
                    errors.invalid(f"{path}.hostname", hostname, "must be a DNS name, not an IP address")
