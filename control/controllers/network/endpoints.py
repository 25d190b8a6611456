"""Endpoints: the content of EndpointSlices, repeated in the older form that clients such as Prometheus still read.

One object for each Service with a selector (and for the API's own), made from the slices, so the same rules apply.
Deprecated in Kubernetes since 1.33; its limit of 1,000 addresses applies here too.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.network.endpointslice import SERVICE_LABEL, service_of
from control.views import Endpoints
from steersman._reconciliation.intents import NOTHING, Create, Delete, Failure, Patch, Result
from steersman.types import EndpointSlice, Service

NAME: Final = "endpoint-controller"
MANAGED_BY: Final = "endpoints.kubernetes.io/managed-by"
TRUNCATED: Final = "endpoints.kubernetes.io/over-capacity"
ADDRESSES_MAX: Final = 1000
LOOPBACK: Final = "127."  # of a member that is tried alone: slices may contain it, Endpoints may not
API: Final = ("default", "kubernetes")  # the one Service without a selector that has them

Document = dict[str, Any]


@dataclass(frozen=True, slots=True)
class View:
    """A Service with its EndpointSlices and its Endpoints object.

    Attributes:
    service: None: it is gone, or its endpoints are managed by others.
    slices: of the Service.
    present: the existing Endpoints object.
    """

    service: Service | None
    slices: tuple[EndpointSlice, ...]
    present: Endpoints | None


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Make the Endpoints object match the slices."""
    service, present = view.service, view.present
    if service is None:
        if present is None or present.deleting or MANAGED_BY not in present.metadata.labels:
            return NOTHING
        delete = Delete(Endpoints, present.name, present.namespace, uid=present.uid)
        return Result((delete,), None, (f"service {present.key} no longer exists",))
    subsets, more = _subsets(view.slices)
    labels = {**service.metadata.labels, MANAGED_BY: NAME}
    if present is None:
        metadata: Document = {"name": service.name, "namespace": service.namespace, "labels": labels}
        if more:
            metadata["annotations"] = {TRUNCATED: "truncated"}
        document = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}
        return Result((Create(document, service.namespace),), None, (f"service {service.key} has no Endpoints yet",))
    if list(present.subsets) == subsets and labels.items() <= present.metadata.labels.items():
        return NOTHING
    patch = {
        "metadata": {"labels": labels, "annotations": {TRUNCATED: "truncated" if more else None}},
        "subsets": subsets,
    }
    change = Patch(Endpoints, present.name, patch, present.namespace, uid=present.uid)
    return Result((change,), None, (f"the endpoints of service {service.key} changed",))


def _subsets(slices: tuple[EndpointSlice, ...]) -> tuple[list[Document], bool]:
    """The addresses, grouped by their ports, and whether there are more than fit."""
    groups: dict[tuple[tuple[str, int, str, str], ...], tuple[list[Document], list[Document]]] = {}
    left, more = ADDRESSES_MAX, False
    for one in sorted(slices, key=lambda one: one.name):
        if one.address_type != "IPv4":
            continue
        ports = tuple(sorted((p.name or "", p.port or 0, p.protocol, p.app_protocol or "") for p in one.ports))
        ready, waiting = groups.setdefault(ports, ([], []))
        for endpoint in one.endpoints:
            if endpoint.conditions.terminating and not endpoint.conditions.serving:
                continue
            if endpoint.addresses[0].startswith(LOOPBACK):
                continue
            if not left:
                more = True
                break
            left -= 1
            (waiting if endpoint.conditions.ready is False else ready).append(_address(endpoint))
    found = []
    for ports in sorted(groups):
        ready, waiting = groups[ports]
        subset: Document = {}
        if ready:
            subset["addresses"] = sorted(ready, key=_order)
        if waiting:
            subset["notReadyAddresses"] = sorted(waiting, key=_order)
        if subset:
            if ports:
                subset["ports"] = [_port(*port) for port in ports]
            found.append(subset)
    return found, more


def _address(endpoint: Any) -> Document:
    made: Document = {"ip": endpoint.addresses[0]}
    if endpoint.hostname:
        made["hostname"] = endpoint.hostname
    if endpoint.node_name:
        made["nodeName"] = endpoint.node_name
    if endpoint.target_ref is not None:
        target = msgspec.to_builtins(endpoint.target_ref)
        made["targetRef"] = {key: target[key] for key in ("kind", "namespace", "name", "uid") if target.get(key)}
    return made


def _order(address: Document) -> tuple[int, ...]:
    return tuple(int(part) for part in address["ip"].split("."))


def _port(name: str, port: int, protocol: str, app_protocol: str) -> Document:
    made: Document = {"name": name} if name else {}
    made |= {"port": port, "protocol": protocol}
    return made | ({"appProtocol": app_protocol} if app_protocol else {})


class EndpointsController(Controller[NamespacedName, View]):
    """Looks at a Service's Endpoints when the Service, one of its slices or they themselves change."""

    name = NAME
    subject = "Service"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._endpoints = context.cache(Endpoints)

    def watch(self, enqueue: Enqueue) -> None:
        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for one in (old, new):
                if one is not None and (name := one.metadata.labels.get(SERVICE_LABEL)):
                    enqueue((one.namespace, name), one.metadata.revision)

        enqueue_changed(self._services, enqueue)
        enqueue_changed(self._endpoints, enqueue)
        self._slices.subscribe(slice_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        service, present = self._services.get(*key), self._endpoints.get(*key)
        if service is not None and not service.spec.selector and key != API:
            return None  # they are left to the Service's author
        slices = self._slices.by_index("service", f"{key[0]}/{key[1]}") if service is not None else ()
        return View(service, tuple(slices), present)
