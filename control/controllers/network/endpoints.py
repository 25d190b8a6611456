"""Maintains Endpoints objects, the older form of EndpointSlices that clients such as Prometheus still read.

Each Service with a selector has one, and so does the API's Service. They are built from the slices, so the same rules
apply. Kubernetes has deprecated Endpoints since 1.33. Its limit of 1,000 addresses applies here too.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from ipaddress import ip_address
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
from control.views.kinds import Endpoints
from steersman._reconciliation.intents import NOTHING, Create, Delete, Failure, Patch, Result
from steersman.document import Document
from steersman.types import EndpointSlice, Service
from steersman_common.ipfamilies import families_of

NAME: Final = "endpoint-controller"
MANAGED_BY: Final = "endpoints.kubernetes.io/managed-by"
TRUNCATED: Final = "endpoints.kubernetes.io/over-capacity"
ADDRESSES_MAX: Final = 1000
LOOPBACK: Final = ("127.", "::1")  # a standalone test member may have such an address, which is invalid in Endpoints
API: Final = ("default", "kubernetes")  # gets Endpoints although it has no selector


@dataclass(frozen=True, slots=True)
class View:
    """A Service with its EndpointSlices and its Endpoints object.

    Attributes:
        service: None if the Service was deleted.
        existing: the Endpoints object, if there is one.
    """

    service: Service | None
    slices: tuple[EndpointSlice, ...]
    existing: Endpoints | None


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Make the Endpoints object match the slices."""
    service, existing = view.service, view.existing
    if service is None:
        if existing is None or existing.deleting or MANAGED_BY not in existing.metadata.labels:
            return NOTHING
        delete = Delete.of(existing)
        return Result((delete,), None, (f"service {existing.key} no longer exists",))
    subsets, truncated = _subsets(view.slices, families_of(service)[0].name)
    labels = {**service.metadata.labels, MANAGED_BY: NAME}
    if existing is None:
        metadata: Document = {"name": service.name, "namespace": service.namespace, "labels": labels}
        if truncated:
            metadata["annotations"] = {TRUNCATED: "truncated"}
        document = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}
        return Result((Create(document, service.namespace),), None, (f"service {service.key} has no Endpoints yet",))
    if list(existing.subsets) == subsets and labels == existing.metadata.labels:
        return NOTHING
    patch = {
        "metadata": {
            "labels": dict.fromkeys(existing.metadata.labels) | labels,
            "annotations": {TRUNCATED: "truncated" if truncated else None},
        },
        "subsets": subsets,
    }
    change = Patch.of(existing, patch)
    return Result((change,), None, (f"the endpoints of service {service.key} changed",))


def _subsets(slices: tuple[EndpointSlice, ...], family: str) -> tuple[list[Document], bool]:
    """Group the addresses by their ports. Also return whether the address limit was exceeded."""
    groups: dict[tuple[tuple[str, int, str, str], ...], tuple[list[Document], list[Document]]] = {}
    capacity, truncated = ADDRESSES_MAX, False
    for endpoint_slice in sorted(slices, key=lambda endpoint_slice: endpoint_slice.name):
        if endpoint_slice.address_type != family:
            continue
        ports = tuple(
            sorted((p.name or "", p.port or 0, p.protocol, p.app_protocol or "") for p in endpoint_slice.ports)
        )
        ready, not_ready = groups.setdefault(ports, ([], []))
        for endpoint in endpoint_slice.endpoints:
            if endpoint.conditions.terminating and not endpoint.conditions.serving:
                continue
            if endpoint.addresses[0].startswith(LOOPBACK):
                continue
            if not capacity:
                truncated = True
                break
            capacity -= 1
            (not_ready if endpoint.conditions.ready is False else ready).append(_address(endpoint))
    subsets = []
    for ports in sorted(groups):
        ready, not_ready = groups[ports]
        subset: Document = {}
        if ready:
            subset["addresses"] = sorted(ready, key=_ip_sort_key)
        if not_ready:
            subset["notReadyAddresses"] = sorted(not_ready, key=_ip_sort_key)
        if subset:
            if ports:
                subset["ports"] = [_port(*port) for port in ports]
            subsets.append(subset)
    return subsets, truncated


def _address(endpoint: Any) -> Document:
    document: Document = {"ip": endpoint.addresses[0]}
    if endpoint.hostname:
        document["hostname"] = endpoint.hostname
    if endpoint.node_name:
        document["nodeName"] = endpoint.node_name
    if endpoint.target_ref is not None:
        target = msgspec.to_builtins(endpoint.target_ref)
        document["targetRef"] = {key: target[key] for key in ("kind", "namespace", "name", "uid") if target.get(key)}
    return document


def _ip_sort_key(address: Document) -> int:
    return int(ip_address(address["ip"]))


def _port(name: str, port: int, protocol: str, app_protocol: str) -> Document:
    document: Document = {"name": name} if name else {}
    document |= {"port": port, "protocol": protocol}
    return document | ({"appProtocol": app_protocol} if app_protocol else {})


class EndpointsController(Controller[NamespacedName, View]):
    """Reconciles an Endpoints object when it, its Service or one of the Service's slices changes."""

    name = NAME
    subject = "Service"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._endpoints = context.cache(Endpoints)

    def watch(self, enqueue: Enqueue) -> None:
        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for endpoint_slice in (old, new):
                if endpoint_slice is not None and (name := endpoint_slice.metadata.labels.get(SERVICE_LABEL)):
                    enqueue((endpoint_slice.namespace, name), endpoint_slice.metadata.revision)

        enqueue_changed(self._services, enqueue)
        enqueue_changed(self._endpoints, enqueue)
        self._slices.subscribe(slice_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        service, existing = self._services.get(*key), self._endpoints.get(*key)
        if service is not None and not service.spec.selector and key != API:
            return None  # the user manages these Endpoints
        slices = self._slices.by_index("service", f"{key[0]}/{key[1]}") if service is not None else ()
        return View(service, tuple(slices), existing)
