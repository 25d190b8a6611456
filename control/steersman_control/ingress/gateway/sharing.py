"""Decides which Gateways may use the shared address. That address is often public, and merges all routes on a port.

A Gateway stays pending if it asks for another address, or if it comes second on a port without having asked to share it.
Its status records that. So it does not become public when the first Gateway is deleted, but only when its owner edits it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from steersman_common.foreign.values import other_address_key, requested_addresses
from steersman_common.wellknown import SOURCE_RANGES
from steersman_control.ingress.gateway.addresses import SHARED_ADDRESS, Addressing, requested
from steersman_control.ingress.gateway.listeners import ListenerState
from steersman_control.ingress.gateway.references import Problem
from steersman_control.ingress.gateway.views import Gateway

NOT_USABLE, NOT_ASSIGNED = "AddressNotUsable", "AddressNotAssigned"  # reasons of the condition Programmed
PORT_NOT_SHARED: Final = "PortNotShared"  # a reason of a listener's condition Accepted
MERGED: Final = ("http", "tls")  # the protocols whose ports several Gateways can have
OWN_ADDRESS_REMEDY: Final = (
    "For an address of its own, give the cluster --load-balancer-addresses, or install a load balancer and annotate "
    f"the Gateway with {SHARED_ADDRESS}=false"
)


def refusal(gateway: Gateway) -> Problem | None:
    """Return why a Gateway is not accepted regardless of its listeners, or None."""
    if any(address.type != "IPAddress" for address in gateway.spec.addresses):
        return Problem("UnsupportedAddress", "only addresses of type IPAddress are supported")
    if gateway.spec.infrastructure.parameters_ref is not None:
        return Problem("InvalidParameters", "spec.infrastructure.parametersRef is not supported: remove it")
    return None


def other_address(gateway: Gateway, addressing: Addressing) -> Problem | None:
    """Return why the shared address is not the one that a Gateway asks for, or None."""
    annotations = gateway.spec.infrastructure.annotations
    addresses = _named_addresses(gateway)
    names = ", ".join(addresses)
    if names_foreign_address(gateway, addressing):
        problem = f"no node has the address {names}. To use the nodes' addresses, remove it"
    elif has_chosen_sharing(gateway):
        return None
    elif addresses and addressing.public and not any(address in addressing.public for address in addresses):
        problem = (
            f"it asks for {names}, but would answer at the nodes' public addresses too. To accept that, annotate it "
            f"with {SHARED_ADDRESS}=true"
        )
    elif not addresses and (key := other_address_key(annotations)):
        problem = (
            f"spec.infrastructure has the annotation {key}, which asks for another address than the nodes'. To use "
            f"theirs, annotate the Gateway with {SHARED_ADDRESS}=true"
        )
    elif annotations.get(SOURCE_RANGES):
        problem = (
            f"spec.infrastructure has the annotation {SOURCE_RANGES}, which has no effect at the nodes' addresses. To "
            f"serve all clients there, annotate the Gateway with {SHARED_ADDRESS}=true"
        )
    else:
        return None
    return Problem(NOT_USABLE, f"{problem}. {OWN_ADDRESS_REMEDY}")


def names_foreign_address(gateway: Gateway, addressing: Addressing) -> bool:
    """Whether a Gateway names addresses, and the proxies answer at none of them."""
    addresses = _named_addresses(gateway)
    return bool(addresses) and not any(name in addressing.shared or name in addressing.nodes for name in addresses)


def _named_addresses(gateway: Gateway) -> list[str]:
    return requested(gateway) or requested_addresses(gateway.spec.infrastructure.annotations)


def has_chosen_sharing(gateway: Gateway) -> bool:
    return gateway.metadata.annotations.get(SHARED_ADDRESS) == "true"


def withhold(listeners: Sequence[ListenerState], addressing: Addressing) -> dict[str, Problem]:
    """Refuse the listeners that must not be served. Return why each pending Gateway has no address, by its key."""
    pending: dict[str, Problem] = {}
    for entry in listeners:
        problem = refusal(entry.gateway)
        if problem is None and entry.own is None and (problem := other_address(entry.gateway, addressing)):
            pending[entry.gateway.key] = problem
        entry.withheld = problem
    if not addressing.has_pool:
        for entry in latecomers(listeners):
            message = (
                f"another Gateway has or had port {entry.listener.port} at the nodes' addresses, where the routes of "
                f"each would answer for the other. To accept that, annotate this Gateway with {SHARED_ADDRESS}=true, "
                f"or else use another port. {OWN_ADDRESS_REMEDY}"
            )
            entry.refused = Problem(PORT_NOT_SHARED, message)
            if entry.owner is entry.gateway and not entry.gateway.status.get("addresses"):
                pending[entry.gateway.key] = Problem(NOT_ASSIGNED, message)  # one that is served keeps its other ports
    for entry in listeners:
        entry.withheld = entry.withheld or pending.get(entry.gateway.key)
    return pending


def latecomers(listeners: Iterable[ListenerState]) -> list[ListenerState]:
    """Return the listeners whose routes would be merged with an earlier Gateway's, although nobody chose that."""
    candidates = [entry for entry in listeners if entry.own is None and entry.is_valid and entry.port_user in MERGED]
    first: dict[tuple[str, str], Gateway] = {}
    late = []
    for entry in sorted(candidates, key=_seniority):
        may_share = has_chosen_sharing(entry.gateway)
        if not may_share and _last_reason(entry) == PORT_NOT_SHARED:
            late.append(entry)
            continue
        holder = first.setdefault((entry.port_name, entry.port_user), entry.gateway)
        if holder is not entry.gateway and not may_share:
            late.append(entry)
    return late


def _seniority(entry: ListenerState) -> tuple[bool, str, int]:
    """A listener that has its port comes first, because an older Gateway can be edited to ask for that port."""
    metadata = entry.gateway.metadata
    return _last_reason(entry) != "Accepted", metadata.creation_timestamp, int(metadata.resource_version or 0)


def _last_reason(entry: ListenerState) -> str | None:
    """Return the reason of a listener's condition Accepted, unless its owner has been edited since."""
    for status in entry.owner.status.get("listeners", ()):
        if status["name"] != entry.listener.name:
            continue
        for condition in status.get("conditions", ()):
            if (
                condition["type"] == "Accepted"
                and condition.get("observedGeneration") == entry.owner.metadata.generation
            ):
                return str(condition["reason"])
    return None
