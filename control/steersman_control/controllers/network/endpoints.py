"""Maintains Endpoints objects, the older form of EndpointSlices that clients such as Prometheus still read.

Each Service with a selector has one, and so does the API's Service. They are built from the slices, so the same rules
apply. Kubernetes has deprecated Endpoints since 1.33. Its limit of 1,000 addresses applies here too.

If a Service loses its selector, its Endpoints and slices stay, so it keeps serving. The Endpoints then belong to the
user, and are mirrored. Once the user changes or deletes them, the old slices are deleted, so that they do not send
traffic to the addresses of pods that may be gone.

Unlike in Kubernetes, Endpoints that a user wrote are kept while their Service is deleted or does not exist yet. So
recreating a Service does not lose its backends.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

import msgspec

from steersman._reconciliation.intents import NOTHING, Create, Delete, Failure, Patch, Plan, Result
from steersman.document import Document
from steersman.types import EndpointSlice, Service
from steersman_common.network.ipfamilies import families_of
from steersman_common.wellknown import HEADLESS_LABEL, SERVICE_NAME_LABEL
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.network.endpointslice import TRIGGER_TIME, is_managed, selects_pods, service_of
from steersman_control.views.kinds import Endpoints

NAME: Final = "endpoint-controller"
MANAGED_BY: Final = "endpoints.kubernetes.io/managed-by"
TRUNCATED: Final = "endpoints.kubernetes.io/over-capacity"
ADDRESSES_MAX: Final = 1000
LOOPBACK: Final = ("127.", "::1")  # a standalone test member may have such an address, which is invalid in Endpoints
API: Final = ("default", "kubernetes")  # gets Endpoints although it has no selector

Port = tuple[str, int, str, str]  # name, number, protocol and appProtocol
Addresses = tuple[list[Document], list[Document]]  # ready and not ready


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
    if not selects_pods(service) and (service.namespace, service.name) != API:
        return _delete_outdated_slices(service, view)
    subsets, truncated = _subsets(service, view.slices)
    labels = _labels(service)
    annotations = {TRIGGER_TIME: _trigger_time(service, view), TRUNCATED: "truncated" if truncated else None}
    if existing is None:
        metadata: Document = {"name": service.name, "namespace": service.namespace, "labels": labels}
        metadata["annotations"] = {key: value for key, value in annotations.items() if value is not None}
        document = {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}
        return Result((Create(document, service.namespace),), None, (f"service {service.key} has no Endpoints yet",))
    is_current = list(existing.subsets) == subsets and labels == existing.metadata.labels
    if is_current and not is_abandoned(existing):
        return NOTHING
    metadata = {"labels": dict.fromkeys(existing.metadata.labels) | labels, "annotations": annotations}
    change = Patch.of(existing, {"metadata": metadata, "subsets": subsets})
    return Result((change,), None, (f"the endpoints of service {service.key} changed",))


def is_abandoned(endpoints: Endpoints) -> bool:
    """Return whether this controller last wrote the Endpoints in a release that set no trigger time.

    Such a release deleted the slices when a Service lost its selector, and left the Endpoints behind.
    """
    return MANAGED_BY in endpoints.metadata.labels and TRIGGER_TIME not in endpoints.metadata.annotations


def _delete_outdated_slices(service: Service, view: View) -> Result:
    """Delete the slices from the time when a Service had a selector, unless its Endpoints still agree with them."""
    existing = view.existing
    if existing is not None and list(existing.subsets) == _subsets(service, view.slices)[0]:
        return NOTHING
    plan = Plan()
    for endpoint_slice in view.slices:
        plan.add(Delete.of(endpoint_slice), f"delete slice {endpoint_slice.name}: the Endpoints have replaced it")
    return plan.result()


def _labels(service: Service) -> dict[str, str]:
    labels = {key: value for key, value in service.metadata.labels.items() if key != HEADLESS_LABEL}
    if service.headless:
        labels[HEADLESS_LABEL] = ""
    return labels | {MANAGED_BY: NAME}


def _trigger_time(service: Service, view: View) -> str:
    """Return the latest trigger time of the slices, the Endpoints and the Service's creation."""
    times = [obj.metadata.annotations.get(TRIGGER_TIME, "") for obj in (*view.slices, view.existing) if obj is not None]
    return max([service.metadata.creation_timestamp, *times])


def _subsets(service: Service, slices: tuple[EndpointSlice, ...]) -> tuple[list[Document], bool]:
    """Group the ports that have the same addresses. Also return whether the address limit was exceeded."""
    by_port, truncated = _addresses_by_port(service, slices)
    subsets: dict[bytes, Document] = {}
    for port in sorted(by_port, key=lambda port: port or ()):
        ready, not_ready = (sorted(addresses, key=_ip_sort_key) for addresses in by_port[port])
        subset = {key: value for key, value in (("addresses", ready), ("notReadyAddresses", not_ready)) if value}
        subset = subsets.setdefault(msgspec.json.encode(subset), subset)
        if port is not None:
            subset.setdefault("ports", []).append(_port(*port))
    return list(subsets.values()), truncated


def _addresses_by_port(
    service: Service, slices: tuple[EndpointSlice, ...]
) -> tuple[dict[Port | None, Addresses], bool]:
    """Return the addresses of each port, and whether some were left out. A Service without ports has the port None."""
    by_port: dict[Port | None, Addresses] = {}
    family, capacity = families_of(service)[0].name, ADDRESSES_MAX
    for endpoint_slice in sorted(slices, key=lambda endpoint_slice: endpoint_slice.name):
        ports = [
            (port.name or "", port.port or 0, port.protocol, port.app_protocol or "") for port in endpoint_slice.ports
        ]
        if endpoint_slice.address_type != family or (service.spec.ports and not ports):
            continue
        for endpoint in endpoint_slice.endpoints:
            conditions = endpoint.conditions
            # A terminating pod is ready only with publishNotReadyAddresses.
            if (conditions.terminating and not conditions.ready) or endpoint.addresses[0].startswith(LOOPBACK):
                continue
            if not capacity:
                return by_port, True
            capacity -= 1
            address = _address(endpoint)
            for port in ports or (None,):
                ready, not_ready = by_port.setdefault(port, ([], []))
                (not_ready if conditions.ready is False else ready).append(address)
    return by_port, False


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
                if endpoint_slice is not None and (name := endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)):
                    enqueue((endpoint_slice.namespace, name), endpoint_slice.metadata.revision)

        enqueue_changed(self._services, enqueue)
        enqueue_changed(self._endpoints, enqueue)
        self._slices.subscribe(slice_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        service, existing = self._services.get(*key), self._endpoints.get(*key)
        slices = self._slices.by_index("service", f"{key[0]}/{key[1]}")
        return View(service, tuple(slices if key == API else filter(is_managed, slices)), existing)
