"""Judges Gateways and their routes, whose conditions are spread over listeners and parents."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from steersman.document import Document
from steersman.types import Event
from steersman.types.meta import PartialObject
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.ingress.gateway.sharing import PORT_NOT_SHARED
from steersman_control.ingress.restrictions import REJECTED
from steersman_control.ingress.statuswriter import STATUS_NOT_WRITTEN
from steersman_control.insight.health import certificates, conventions
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.conventions.conditions import conditions_of
from steersman_control.insight.health.conventions.signs import Sign
from steersman_control.insight.health.demand import route_backends
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, waiting, worst, wrong
from steersman_control.insight.health.services import of_backend
from steersman_control.insight.ref import Ref
from steersman_control.registry import Resource

GATEWAY: Final = f"{GROUP}/v1/Gateway"
LISTENING_KINDS: Final = ("Gateway", "ListenerSet")
WITHHELD: Final = ("Pending", PORT_NOT_SHARED)  # reasons of listeners' conditions


class Listener(NamedTuple):
    """A listener that is invalid, and what its controller says about it."""

    name: str
    message: str
    reason: str


def of_resource(resource: Resource, document: Document, cluster: Cluster) -> Health:
    """Judge an object of the Gateway API."""
    if unwritten_status(document, cluster):
        return wrong(Reason.FAILED, "its status cannot be written")
    if document["kind"].endswith("Route"):
        return worst(part for part in _of_route(document, cluster) if part != HEALTHY)
    reported = conventions.of_sign(decisive_sign(resource, document, cluster))
    if document["kind"] not in LISTENING_KINDS:
        return reported
    faults = certificates.faults(PartialObject.from_dict(document), secret_names(document), cluster)
    of_secrets = worst(fault.health for fault in faults)
    if of_secrets.state is State.WAITING:
        return of_secrets  # its listener is invalid until the certificate exists
    of_listeners = [wrong(Reason.NOT_SERVED, listener.message) for listener in invalid_listeners(document)]
    return worst([reported, *of_listeners, of_secrets])


def decisive_sign(resource: Resource, document: Document, cluster: Cluster) -> Sign | None:
    """Return the status's sign of a problem. All failures in this API follow the conventions, so nothing is in doubt."""
    sign = conventions.decisive_sign(resource, document, cluster)
    return None if sign is None or sign.health.reason is Reason.NOT_UNDERSTOOD else sign


def _of_route(route: Document, cluster: Cluster) -> Iterator[Health]:
    namespace = route["metadata"]["namespace"]
    for _, condition in refusals(route):
        reason = Reason.NOT_SERVED if condition["type"] == "Accepted" else Reason.NO_BACKENDS
        yield wrong(reason, condition.get("message") or condition.get("reason", ""))
    for message in closures(route):
        yield wrong(Reason.UNSUPPORTED, message)
    for reference, gateway in gateways_of(route, cluster):
        place = reference.get("namespace") or namespace
        if gateway is not None:
            yield _of_parent(reference, gateway)
        elif cluster.objects.is_missing(GATEWAY, place, reference["name"]):
            yield wrong(Reason.NOT_SERVED, f"Gateway {reference['name']} does not exist")
    if not (route.get("status") or {}).get("parents"):
        yield waiting(Reason.PROGRESSING, "no controller has accepted it")
    for backend in route_backends(route):
        yield of_backend(*backend, cluster)


def _of_parent(reference: Document, gateway: Document) -> Health:
    origin = Ref.to(gateway["apiVersion"], "Gateway", gateway["metadata"]["namespace"], reference["name"])
    if failure := address_failure(gateway):
        return wrong(Reason.NOT_SERVED, failure.get("message", ""), origin)
    if closed := closed_listeners(reference, gateway):
        return wrong(Reason.NOT_SERVED, closed[0].message, origin)
    return HEALTHY


def refusals(route: Document) -> Iterator[tuple[Document, Document]]:
    """Yield each parent that has not accepted a route or its backends, with the condition that says so."""
    for parent in (route.get("status") or {}).get("parents") or ():
        for condition in conditions_of(parent):
            if condition["status"] == "False" and condition["type"] in ("Accepted", "ResolvedRefs"):
                yield parent["parentRef"], condition


def closures(route: Document) -> list[str]:
    """Return why an accepted route rejects the requests of some rules."""
    parents = (route.get("status") or {}).get("parents") or ()
    conditions = (condition for parent in parents for condition in conditions_of(parent))
    messages = (condition.get("message", "") for condition in conditions if condition["type"] == "PartiallyInvalid")
    return [message for message in dict.fromkeys(messages) if REJECTED in message]


def gateways_of(route: Document, cluster: Cluster) -> Iterator[tuple[Document, Document | None]]:
    """Yield each reference to a Gateway, and that Gateway unless it is missing or hidden."""
    for reference in route["spec"].get("parentRefs") or ():
        if reference.get("kind", "Gateway") == "Gateway":
            namespace = reference.get("namespace") or route["metadata"]["namespace"]
            yield reference, cluster.objects.get(GATEWAY, namespace, reference["name"])


def address_failure(gateway: Document) -> Document | None:
    for condition in conditions_of(gateway.get("status") or {}):
        if condition["type"] == "Programmed" and condition.get("reason") in ("AddressNotAssigned", "AddressNotUsable"):
            return condition
    return None


def is_pending(gateway: Document) -> bool:
    """Whether a Gateway's listeners wait only because it may not use the shared address."""
    return address_failure(gateway) is not None and any(
        entry.reason in WITHHELD for entry in invalid_listeners(gateway)
    )


def invalid_listeners(gateway: Document, name: str = "") -> Iterator[Listener]:
    for listener in (gateway.get("status") or {}).get("listeners") or ():
        if name not in ("", listener["name"]):
            continue
        for entry in conditions_of(listener):
            # Conflicted is a failure when it is True. Other conditions are failures when they are not True.
            has_failed = (entry["status"] == "True") == (entry["type"] == "Conflicted")
            if has_failed and entry.get("message") and entry["type"] != "OverlappingTLSConfig":
                yield Listener(listener["name"], entry["message"], entry.get("reason", ""))
                break


def closed_listeners(reference: Document, gateway: Document) -> list[Listener]:
    """Return the listeners that a route refers to, if all of them are invalid."""
    invalid = list(invalid_listeners(gateway, reference.get("sectionName", "")))
    return invalid if reference.get("sectionName") or len(invalid) == len(gateway["spec"]["listeners"]) else []


def secret_names(gateway: Document) -> Iterator[str]:
    """Yield the TLS Secrets that a Gateway's listeners have in its own namespace."""
    namespace = gateway["metadata"]["namespace"]
    for listener in gateway["spec"].get("listeners") or ():
        for reference in (listener.get("tls") or {}).get("certificateRefs") or ():
            if reference.get("kind", "Secret") == "Secret" and reference.get("namespace", namespace) == namespace:
                yield reference["name"]


def unwritten_status(document: Document, cluster: Cluster) -> Event | None:
    """Return the report that an outdated status cannot be written. The event remains after the status is written."""
    status = document.get("status") or {}
    holders = (status, *(status.get("parents") or ()), *(status.get("ancestors") or ()))
    observed = {condition.get("observedGeneration") for holder in holders for condition in conditions_of(holder)}
    if document["metadata"].get("generation") in observed:
        return None
    return cluster.last_event(PartialObject.from_dict(document), [STATUS_NOT_WRITTEN])
