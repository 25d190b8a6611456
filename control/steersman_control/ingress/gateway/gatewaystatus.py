"""Builds the statuses of Gateways and ListenerSets. `statuses.changed` adds the transition times."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

from steersman_common.network import nodebalancer
from steersman_control.ingress.gateway import addresses
from steersman_control.ingress.gateway.addresses import OWN_ADDRESS, SHARED_ADDRESS, Addressing
from steersman_control.ingress.gateway.conditions import condition
from steersman_control.ingress.gateway.listeners import ListenerState
from steersman_control.ingress.gateway.references import Problem, References, resolved
from steersman_control.ingress.gateway.sharing import refusal
from steersman_control.ingress.gateway.views import Condition, Gateway
from steersman_control.ingress.takenports import TakenPort

ROUTES_SHARED: Final = "RoutesShared"  # the reason of a condition and of an event
MAX_ADDRESSES: Final = 16  # in a Gateway's status


def gateway_status(
    gateway: Gateway,
    entries: Sequence[ListenerState],
    attached_sets: int,
    addressing: Addressing,
    references: References,
    sharing: Condition,
    pending: Problem | None,
) -> dict[str, Any]:
    """Return a Gateway's status. `sharing` is its `OWN_ADDRESS` condition, and `pending` why it has no address."""
    accepted, programmed = _accepted(entries, "Invalid")
    assigned: Sequence[str]
    missing: Problem | None
    if pending is not None:
        accepted, assigned, missing = condition("Accepted", True, "Accepted"), (), pending
    elif sharing["status"] == "True":
        assigned, missing = _own_addresses(gateway, addressing, references)
    else:
        assigned, missing = _shared_addresses(gateway, addressing)
    if (problem := refusal(gateway)) is not None:
        accepted = condition("Accepted", False, problem.reason, problem.message)
        programmed = condition("Programmed", False, "Invalid", problem.message)
    elif missing is not None:
        programmed = condition("Programmed", False, missing.reason, missing.message)
    conditions = [accepted, programmed, _resolved_refs_condition(gateway, entries, references)]
    if pending is None:  # a pending Gateway has no kind of address yet, and gets its own when a pool appears
        conditions.append(sharing)
    if any(entry.client_validation is not None and entry.client_validation.optional for entry in entries):
        message = (
            "clients without a valid certificate are served, because tls.frontend has the mode AllowInsecureFallback"
        )
        conditions.append(condition("InsecureFrontendValidationMode", True, "ConfigurationChanged", message))
    return {
        "addresses": [{"type": "IPAddress", "value": address} for address in assigned[:MAX_ADDRESSES]],
        "conditions": conditions,
        "listeners": [entry.status() for entry in entries],
        "attachedListenerSets": attached_sets,
    }


def set_status(entries: Sequence[ListenerState] | None, problem: Problem | None) -> dict[str, Any]:
    """Return a ListenerSet's status."""
    if problem is not None or entries is None:
        reason, message = (problem.reason, problem.message) if problem is not None else ("Pending", "")
        conditions = [condition(kind, False, reason, message) for kind in ("Accepted", "Programmed")]
        return {"conditions": conditions, "listeners": []}
    conditions = list(_accepted(entries, "ListenersNotValid"))
    return {"conditions": conditions, "listeners": [entry.status() for entry in entries]}


def _accepted(entries: Sequence[ListenerState], unprogrammed_reason: str) -> tuple[Condition, Condition]:
    """Return the conditions Accepted and Programmed for the owner of these listeners."""
    serves = any(entry.serves for entry in entries)
    names = ", ".join(entry.listener.name for entry in entries if not entry.serves)
    message = f"invalid listeners: {names}; see their conditions" if names else ""
    accepted = condition("Accepted", serves, "ListenersNotValid" if names else "Accepted", message)
    if serves:
        return accepted, condition("Programmed", True, "Programmed")
    return accepted, condition("Programmed", False, unprogrammed_reason, message)


def _resolved_refs_condition(gateway: Gateway, entries: Iterable[ListenerState], references: References) -> Condition:
    certificate = references.client_certificate(gateway)
    problems = [certificate] if isinstance(certificate, Problem) else []
    if names := ", ".join(entry.listener.name for entry in entries if entry.unresolved is not None):
        problems.append(Problem("ListenersNotResolved", f"listeners with invalid references: {names}"))
    return resolved(problems)


# --- addresses ------------------------------------------------------------------------------------------------------


def taken_port(entry: ListenerState, addressing: Addressing, references: References) -> TakenPort | None:
    """Return a listener's port if a Service has it at the Gateway's addresses."""
    if not entry.serves:
        return None
    gateway = entry.gateway
    if entry.own is None:
        assigned, _ = _shared_addresses(gateway, addressing)
        return addressing.services.taken(entry.transport, entry.listener.port, assigned)
    assigned, _ = _own_addresses(gateway, addressing, references)
    own_service = f"{gateway.namespace}/{addresses.service_name(gateway)}"
    return addressing.services.taken(entry.transport, entry.listener.port, assigned, own_service)


def _shared_addresses(gateway: Gateway, addressing: Addressing) -> tuple[Sequence[str], Problem | None]:
    if requested := addresses.requested(gateway):
        usable = [address for address in requested if address in addressing.shared or address in addressing.nodes]
        unusable = ", ".join(address for address in requested if address not in usable)
        return usable, Problem("AddressNotUsable", f"no node has the address {unusable}") if unusable else None
    if not addressing.shared:
        return (), Problem("AddressNotAssigned", "no node is available to provide an address")
    return addressing.shared, None


def _own_addresses(
    gateway: Gateway, addressing: Addressing, references: References
) -> tuple[Sequence[str], Problem | None]:
    service, name = addresses.service_of(gateway, references.lookup), addresses.service_name(gateway)
    balancers = service.status.load_balancer.ingress if service is not None and addresses.is_managed(service) else ()
    assigned, requested = [balancer.ip for balancer in balancers if balancer.ip], addresses.requested(gateway)
    if (message := addressing.problems.get(gateway.key)) is not None:
        return assigned, Problem("AddressNotAssigned", f"cannot write the Gateway's Service {name}: {message}")
    if len(set(requested)) > 1:
        return assigned, Problem("AddressNotUsable", "a Gateway can request only one address of the load balancer")
    if requested and requested[0] not in assigned:
        message = (
            f"Service {name} does not have the address {requested[0]}. It must be a free address of the load balancer"
        )
        return assigned, Problem("AddressNotUsable", message)
    on_nodes = nodebalancer.condition_of(service) if service is not None else None
    if on_nodes is not None and on_nodes.reason == nodebalancer.OTHER_ADDRESS:
        message = (
            "the cluster has no address pool. Give it one with --load-balancer-addresses, install a load balancer, or "
            f"annotate this Gateway with {SHARED_ADDRESS}=true"
        )
        return (), Problem("AddressNotAssigned", message)
    if not assigned:
        message = (
            f"Service {name} has no address yet. If the load balancer has none left, add addresses to its pool, or "
            f"annotate this Gateway with {SHARED_ADDRESS}=true"
        )
        return (), Problem("AddressNotAssigned", message)
    return assigned, None


def sharing_conditions(
    gateways: Iterable[Gateway],
    listeners: Iterable[ListenerState],
    ingress_ports: Collection[tuple[str, int]],
    *,
    has_pool: bool,
) -> dict[str, Condition]:
    """Return the condition `OWN_ADDRESS` by Gateway."""
    users: dict[tuple[str, int], dict[str, Gateway]] = {}
    with_own_address = set()
    for entry in listeners:
        if entry.own is not None:
            with_own_address.add(entry.gateway.key)
        elif entry.serves:
            users.setdefault((entry.transport, entry.listener.port), {})[entry.gateway.key] = entry.gateway
    remedy = (
        f"to give it an address of its own, annotate it with {SHARED_ADDRESS}=false"
        if has_pool
        else "to keep them apart, use another port, or give the cluster --load-balancer-addresses"
    )
    conditions = {}
    for gateway in gateways:
        if gateway.key in with_own_address:
            conditions[gateway.key] = condition(OWN_ADDRESS, True, "OwnAddress")
        elif neighbour := _neighbour(gateway, users, ingress_ports):
            message = f"this Gateway shares {neighbour}, so the routes of each also answer for the other; {remedy}"
            conditions[gateway.key] = condition(OWN_ADDRESS, False, ROUTES_SHARED, message)
        else:
            message = "this Gateway uses the address of the Ingresses, and nothing else uses its ports"
            conditions[gateway.key] = condition(OWN_ADDRESS, False, "SharedAddress", message)
    return conditions


def _neighbour(
    gateway: Gateway, users: Mapping[tuple[str, int], Mapping[str, Gateway]], ingress_ports: Collection[tuple[str, int]]
) -> str:
    """Describe a port that the Gateway shares, and with whom, or return "". Other namespaces' Gateways are not named."""
    for port, gateways in users.items():
        if gateway.key not in gateways:
            continue
        for other in gateways.values():
            if other is not gateway:
                same_namespace = other.namespace == gateway.namespace
                name = f"Gateway {other.name}" if same_namespace else f"a Gateway in namespace {other.namespace}"
                return f"its address and port {port[1]} with {name}"
        if port in ingress_ports:
            return f"its address and port {port[1]} with the Ingresses"
    return ""
