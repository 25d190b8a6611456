"""Builds the statuses of Gateway API objects, with the conditions and reasons of the specification.

Each function returns a complete status without transition times. `changed` adds the times, merges in other controllers'
entries, fits the result to the installed definition, and drops the statuses that are already up to date.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from steersman_control.ingress.gateway.attachment import RouteAttachment
from steersman_control.ingress.gateway.conditions import condition, dated, same
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP, Schema
from steersman_control.ingress.gateway.features import FEATURES, WITH_POOL
from steersman_control.ingress.gateway.installed import fitted
from steersman_control.ingress.gateway.references import Problem, References, resolved
from steersman_control.ingress.gateway.routes import Rules
from steersman_control.ingress.gateway.views import (
    BackendTLSPolicy,
    GatewayObject,
    ParentReference,
)
from steersman_control.ingress.restrictions import REJECTED

SHARED_LISTS: Final = ("parents", "ancestors")  # status lists that several controllers write to
Status = tuple[GatewayObject, dict[str, Any]]


def class_status(*, has_pool: bool) -> dict[str, Any]:
    return {
        "conditions": [
            condition("Accepted", True, "Accepted"),
            condition("SupportedVersion", True, "SupportedVersion"),
        ],
        "supportedFeatures": [{"name": name} for name in sorted((*FEATURES, *(WITH_POOL if has_pool else ())))],
    }


# --- routes and policies ---


def route_status(attached: Iterable[RouteAttachment], rules: Rules, all_refused: bool = False) -> dict[str, Any]:
    """Return a route's status with only this controller's entries in `parents`."""
    parents = []
    for attachment in attached:
        problem = attachment.problem
        if problem is None and rules.refused and (all_refused or not (rules.routes or rules.passthrough)):
            problem = rules.refused[0]
        conditions = [
            condition("Accepted", True, "Accepted")
            if problem is None
            else condition("Accepted", False, problem.reason, problem.message),
            resolved(rules.unresolved),
        ]
        if problem is None and rules.refused:
            gravest = min(rules.refused, key=lambda refused: REJECTED not in refused.message)
            message = f"Dropped Rule: {gravest.message}"  # the Gateway API requires this prefix
            conditions.append(condition("PartiallyInvalid", True, gravest.reason, message))
        parents.append(
            {"parentRef": _parent(attachment.parent), "controllerName": CONTROLLER, "conditions": conditions}
        )
    return {"parents": parents}


def _parent(parent: ParentReference) -> dict[str, Any]:
    """Return a parentRef as the API stores it, with its defaults."""
    reference = {
        "group": parent.group,
        "kind": parent.kind,
        "namespace": parent.namespace,
        "name": parent.name,
        "sectionName": parent.section_name,
        "port": parent.port,
    }
    return {name: value for name, value in reference.items() if value or name == "group"}  # "" is the core group


def policy_status(
    policy: BackendTLSPolicy, references: References, gateways_by_service: Mapping[str, set[str]]
) -> dict[str, Any]:
    services = [f"{policy.namespace}/{target.name}" for target in policy.spec.target_refs]
    try:
        references.policy(policy)
        unresolved: list[Problem] = []
        accepted = condition("Accepted", True, "Accepted")
    except Problem as problem:
        unresolved = [problem]
        accepted = condition("Accepted", False, "NoValidCACertificate", problem.message)
    sections = {(key, target.section_name) for key, target in zip(services, policy.spec.target_refs, strict=True)}
    for key, section in sections:
        policies = references.policies.get(key, ())
        oldest = next(
            (
                other
                for other in policies
                if any(
                    (other.namespace + "/" + target.name, target.section_name) == (key, section)
                    for target in other.spec.target_refs
                )
            ),
            policy,
        )
        if oldest is not policy:
            accepted = condition(
                "Accepted", False, "Conflicted", f"the older BackendTLSPolicy {oldest.name} has the same target"
            )
    gateways = sorted({gateway for key in services for gateway in gateways_by_service.get(key, ())})
    ancestors = []
    for key in gateways:
        namespace, _, name = key.partition("/")
        reference = {"group": GROUP, "kind": "Gateway", "namespace": namespace, "name": name}
        conditions = [accepted, resolved(unresolved)]
        ancestors.append({"ancestorRef": reference, "controllerName": CONTROLLER, "conditions": conditions})
    return {"ancestors": ancestors}


# --- status updates ---


def changed(statuses: Iterable[Status], now: str, schemas: Mapping[type[GatewayObject], Schema]) -> Iterator[Status]:
    """Yield the statuses that need to be written, with their transition times. `schemas` are those of the statuses."""
    for obj, desired in statuses:
        current, status = obj.status, {}
        for name, value in desired.items():
            if name == "conditions":
                status[name] = dated(value, current.get(name, ()), obj.metadata.generation, now)
            elif name == "listeners":
                status[name] = _dated_each(value, current.get(name, ()), obj, now, lambda entry: entry["name"])
            elif name in SHARED_LISTS:
                other_entries = [entry for entry in current.get(name, ()) if entry.get("controllerName") != CONTROLLER]
                own_entries = [entry for entry in current.get(name, ()) if entry.get("controllerName") == CONTROLLER]
                status[name] = other_entries + _dated_each(value, own_entries, obj, now, _reference)
            else:
                status[name] = value
        status = fitted(status, schemas.get(type(obj), {}))
        if any(not same(value, current.get(name, _absent(value))) for name, value in status.items()):
            yield obj, status


def _reference(entry: Mapping[str, Any]) -> Any:
    return entry.get("parentRef", entry.get("ancestorRef"))


def _absent(value: Any) -> Any:
    """Return the value that an absent field stands for."""
    return 0 if isinstance(value, int) else []


def _dated_each(
    desired: Iterable[dict[str, Any]],
    current: Iterable[Mapping[str, Any]],
    obj: GatewayObject,
    now: str,
    key: Callable[[Any], Any],
) -> list[dict[str, Any]]:
    old_conditions = [(key(entry), entry.get("conditions", ())) for entry in current]
    return [
        {
            **entry,
            "conditions": dated(
                entry["conditions"],
                next((old for name, old in old_conditions if name == key(entry)), ()),
                obj.metadata.generation,
                now,
            ),
        }
        for entry in desired
    ]
