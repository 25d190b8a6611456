"""Builds the statuses of Gateway API objects, with the conditions and reasons of the specification.

Each function returns a whole status whose conditions have no times; `changed` adds them, joins what other controllers
wrote, and leaves out what says nothing new.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from control.ingress.gateway.attachment import RouteAttachment
from control.ingress.gateway.conditions import condition, dated, same
from control.ingress.gateway.listeners import ListenerState
from control.ingress.gateway.references import Problem, References, resolved
from control.ingress.gateway.routes import Rules
from control.ingress.gateway.views import (
    GROUP,
    BackendTLSPolicy,
    Condition,
    Gateway,
    GatewayObject,
    ListenerSet,
    ParentReference,
)

CONTROLLER: Final = "steersman.io/gateway"
FEATURES: Final = (  # as the specification names them
    "GRPCRoute",
    "Gateway",
    "GatewayPort8080",
    "HTTPRoute",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteCORS",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
    "TCPRoute",
    "TLSRoute",
    "UDPRoute",
)
LISTS: Final = ("parents", "ancestors")  # which controllers share
Status = tuple[GatewayObject, dict[str, Any]]


def _accepted(entries: Sequence[ListenerState]) -> list[Condition]:
    """The condition Accepted for the owner of these listeners."""
    served = [entry for entry in entries if entry.serves]
    names = ", ".join(entry.listener.name for entry in entries if not entry.serves)
    message = f"invalid listeners: {names}; see their conditions" if names else ""
    reason = "ListenersNotValid" if names else "Accepted"
    return [
        condition("Accepted", bool(served), reason, message),
        condition("Programmed", True, "Programmed") if served else condition("Programmed", False, "Invalid", message),
    ]


def gateway_status(
    gateway: Gateway,
    entries: Sequence[ListenerState],
    sets: Iterable[tuple[ListenerSet, Problem | None]],
    addresses: tuple[str, ...],
) -> dict[str, Any]:
    conditions = _accepted(entries)
    requested = gateway.spec.addresses
    if gateway.spec.infrastructure.parameters_ref is not None:
        why = "spec.infrastructure.parametersRef is not supported: remove it"
        conditions[0] = condition("Accepted", False, "InvalidParameters", why)
    if any(one.type != "IPAddress" for one in requested):
        why = "only addresses of type IPAddress are supported"
        conditions[0] = condition("Accepted", False, "UnsupportedAddress", why)
    elif wanted := {one.value for one in requested if one.value}:
        if wanted - set(addresses):
            others = ", ".join(sorted(wanted - set(addresses)))
            conditions[1] = condition("Programmed", False, "AddressNotUsable", f"no node has the address {others}")
        addresses = tuple(one for one in addresses if one in wanted)
    elif not addresses:
        conditions[1] = condition(
            "Programmed", False, "AddressNotAssigned", "no node is available to provide an address"
        )
    attached = sum(
        problem is None
        and f"{one.spec.parent_ref.namespace or one.namespace}/{one.spec.parent_ref.name}" == gateway.key
        for one, problem in sets
    )
    return {
        "addresses": [{"type": "IPAddress", "value": one} for one in addresses],
        "conditions": conditions,
        "listeners": [entry.status() for entry in entries],
        "attachedListenerSets": attached,
    }


def set_status(entries: Sequence[ListenerState] | None, problem: Problem | None) -> dict[str, Any]:
    if problem is not None or entries is None:
        reason, message = (problem.reason, problem.message) if problem is not None else ("Pending", "")
        conditions = [condition(kind, False, reason, message) for kind in ("Accepted", "Programmed")]
        return {"conditions": conditions, "listeners": []}
    return {"conditions": _accepted(entries), "listeners": [entry.status() for entry in entries]}


def class_status() -> dict[str, Any]:
    return {
        "conditions": [
            condition("Accepted", True, "Accepted"),
            condition("SupportedVersion", True, "SupportedVersion"),
        ],
        "supportedFeatures": [{"name": name} for name in FEATURES],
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
