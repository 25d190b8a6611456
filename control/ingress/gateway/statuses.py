"""Builds the statuses of Gateway API objects, with the conditions and reasons of the specification.

Each function returns a whole status whose conditions have no times; `changed` adds them, joins what other controllers
wrote, and leaves out what says nothing new.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from control.ingress.gateway.attachment import RouteAttachment
from control.ingress.gateway.conditions import condition, dated, same
from control.ingress.gateway.features import FEATURES, WITH_POOL
from control.ingress.gateway.references import Problem, References, resolved
from control.ingress.gateway.routes import Rules
from control.ingress.gateway.views import (
    GROUP,
    BackendTLSPolicy,
    GatewayObject,
    ParentReference,
)

CONTROLLER: Final = "steersman.io/gateway"
LISTS: Final = ("parents", "ancestors")  # which controllers share
Status = tuple[GatewayObject, dict[str, Any]]


def class_status(*, has_pool: bool) -> dict[str, Any]:
    return {
        "conditions": [
            condition("Accepted", True, "Accepted"),
            condition("SupportedVersion", True, "SupportedVersion"),
        ],
        "supportedFeatures": [{"name": name} for name in sorted((*FEATURES, *(WITH_POOL if has_pool else ())))],
    }


# --- the statuses of what attaches ----------------------------------------------------------------------------------


def route_status(attached: Iterable[RouteAttachment], rules: Rules, all_refused: bool = False) -> dict[str, Any]:
    """Our entries of `parents`; `changed` joins them with others'."""
    parents = []
    for one in attached:
        problem = one.problem
        if problem is None and rules.refused and (all_refused or not rules.routes):
            problem = rules.refused[0]
        conditions = [
            condition("Accepted", True, "Accepted")
            if problem is None
            else condition("Accepted", False, problem.reason, problem.message),
            resolved(rules.unresolved),
        ]
        if problem is None and rules.refused:
            message = f"Dropped Rule: {rules.refused[0].message}"
            conditions.append(condition("PartiallyInvalid", True, rules.refused[0].reason, message))
        parents.append({"parentRef": _parent(one.parent), "controllerName": CONTROLLER, "conditions": conditions})
    return {"parents": parents}


def _parent(parent: ParentReference) -> dict[str, Any]:
    """As the API keeps it, with its defaults."""
    reference = {
        "group": parent.group,
        "kind": parent.kind,
        "namespace": parent.namespace,
        "name": parent.name,
        "sectionName": parent.section_name,
        "port": parent.port,
    }
    return {name: value for name, value in reference.items() if value or name == "group"}  # "" is that of Services


def policy_status(policy: BackendTLSPolicy, references: References, users: Mapping[str, set[str]]) -> dict[str, Any]:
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
        held = references.policies.get(key, ())
        first = next(
            (
                one
                for one in held
                if any((one.namespace + "/" + t.name, t.section_name) == (key, section) for t in one.spec.target_refs)
            ),
            policy,
        )
        if first is not policy:
            accepted = condition(
                "Accepted", False, "Conflicted", f"the older BackendTLSPolicy {first.name} has the same target"
            )
    gateways = sorted({gateway for key in services for gateway in users.get(key, ())})
    ancestors = []
    for key in gateways:
        namespace, _, name = key.partition("/")
        reference = {"group": GROUP, "kind": "Gateway", "namespace": namespace, "name": name}
        conditions = [accepted, resolved(unresolved)]
        ancestors.append({"ancestorRef": reference, "controllerName": CONTROLLER, "conditions": conditions})
    return {"ancestors": ancestors}


# --- what is to be written ------------------------------------------------------------------------------------------


def changed(statuses: Iterable[Status], now: str) -> Iterator[Status]:
    """The statuses that differ from what the objects have, with their times."""
    for obj, wanted in statuses:
        held, whole = obj.status, {}
        for name, value in wanted.items():
            if name == "conditions":
                whole[name] = dated(value, held.get(name, ()), obj.metadata.generation, now)
            elif name == "listeners":
                whole[name] = _dated_each(value, held.get(name, ()), obj, now, lambda one: one["name"])
            elif name in LISTS:
                others = [one for one in held.get(name, ()) if one.get("controllerName") != CONTROLLER]
                ours = [one for one in held.get(name, ()) if one.get("controllerName") == CONTROLLER]
                whole[name] = others + _dated_each(value, ours, obj, now, _reference)
            else:
                whole[name] = value
        if any(not same(value, held.get(name, _absent(value))) for name, value in whole.items()):
            yield obj, whole


def _reference(entry: Mapping[str, Any]) -> Any:
    return entry.get("parentRef", entry.get("ancestorRef"))


def _absent(value: Any) -> Any:
    """The value that an absent field stands for."""
    return 0 if isinstance(value, int) else []


def _dated_each(
    wanted: Iterable[dict[str, Any]],
    held: Iterable[Mapping[str, Any]],
    obj: GatewayObject,
    now: str,
    key: Callable[[Any], Any],
) -> list[dict[str, Any]]:
    before = [(key(one), one["conditions"]) for one in held]
    return [
        {
            **one,
            "conditions": dated(
                one["conditions"],
                next((old for name, old in before if name == key(one)), ()),
                obj.metadata.generation,
                now,
            ),
        }
        for one in wanted
    ]
