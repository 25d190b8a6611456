"""Mirrors manually managed Endpoints to EndpointSlices, so that a Service without a selector can have backends.

Nodes read only slices. Each Endpoints object therefore gets, and owns, one slice for each address family and set of
ports, with at most 1,000 addresses. Slices that others wrote for the Service are left alone.

These are not mirrored: the Endpoints of a Service with a selector (`endpoints.py` builds those from slices), objects with
the label `endpointslice.kubernetes.io/skip-mirror: "true"`, and leader election records.

Source of the rules: Kubernetes' EndpointSliceMirroring controller.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Final

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Create, Delete, Failure, Patch, Plan, RecordEvent, Result
from steersman.document import Document
from steersman.types import EndpointSlice, Service
from steersman.types.apps import EndpointPort
from steersman_common.wellknown import SERVICE_NAME_LABEL, SLICE_MANAGED_BY
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.controllers.network.endpoints import API, is_abandoned
from steersman_control.controllers.network.endpoints import MANAGED_BY as ENDPOINTS_MANAGED_BY
from steersman_control.controllers.network.endpointslice import Group, service_of, slice_document
from steersman_control.views.kinds import Endpoints

NAME: Final = "endpointslice-mirroring-controller"
MANAGED_BY: Final = "endpointslicemirroring-controller.k8s.io"
SKIP_LABEL: Final = "endpointslice.kubernetes.io/skip-mirror"
LEADER_ANNOTATION: Final = "control-plane.alpha.kubernetes.io/leader"
ABANDONED: Final = (
    "the addresses are left over from the Service's former selector. To send traffic to them, remove the label "
    f"{ENDPOINTS_MANAGED_BY}"
)
ADDRESSES_MAX: Final = 1000  # per slice, as in Kubernetes


@dataclass(frozen=True, slots=True)
class View:
    """An Endpoints object with its Service and its mirrored slices.

    Attributes:
        endpoints: None if the object was deleted.
        service: the Service of the same name.
        slices: the Service's slices that this controller manages.
    """

    endpoints: Endpoints | None
    service: Service | None
    slices: tuple[EndpointSlice, ...]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Make the slices match the Endpoints."""
    plan = Plan()
    reusable = {}
    skip_reason = _skip_reason(view)
    desired = {} if skip_reason or view.endpoints is None else _desired_endpoints(view.endpoints)
    if skip_reason == ABANDONED and view.endpoints is not None and view.endpoints.subsets:
        plan.add(RecordEvent(reference(view.endpoints), WARNING, "NotMirrored", ABANDONED))
    for mirror in sorted(view.slices, key=lambda mirror: mirror.name):
        group = (mirror.address_type, mirror.ports)
        if mirror.deleting:
            continue
        if group in desired and group not in reusable:
            reusable[group] = mirror
        else:
            plan.add(Delete.of(mirror), f"delete slice {mirror.name}: {skip_reason or 'no subset has its ports'}")
    for group, addresses in desired.items():
        assert view.endpoints is not None
        _write(view.endpoints, group, addresses[:ADDRESSES_MAX], reusable.get(group), plan)
        if skipped := addresses[ADDRESSES_MAX:]:
            message = (
                f"A max of {ADDRESSES_MAX} addresses can be mirrored to EndpointSlices per Endpoints subset. "
                f"{len(skipped)} addresses were skipped"
            )
            plan.add(RecordEvent(reference(view.endpoints), WARNING, "TooManyAddressesToMirror", message))
    return plan.result()


def _skip_reason(view: View) -> str:
    """Return why the Endpoints object is not mirrored, or "" if it is."""
    endpoints, service = view.endpoints, view.service
    if endpoints is None or endpoints.deleting:
        return "the Endpoints object no longer exists"
    if service is None or service.deleting:
        return "no Service has this name"
    if service.spec.selector or endpoints.key == "/".join(API):
        return "another controller manages the Service's slices"
    if is_abandoned(endpoints):
        return ABANDONED
    if endpoints.metadata.labels.get(SKIP_LABEL) == "true":
        return f"the label {SKIP_LABEL} is set"
    if LEADER_ANNOTATION in endpoints.metadata.annotations:
        return "the Endpoints object is a leader election record"
    return ""


def _desired_endpoints(endpoints: Endpoints) -> dict[Group, list[Document]]:
    groups: dict[Group, list[Document]] = {}
    for subset in endpoints.subsets:
        ports = tuple(EndpointPort.from_dict(port) for port in subset.get("ports") or ())
        for field, ready in (("addresses", True), ("notReadyAddresses", False)):
            for address in subset.get(field) or ():
                family = "IPv6" if ":" in address["ip"] else "IPv4"
                groups.setdefault((family, ports), []).append(_endpoint(address, ready))
    return groups


def _endpoint(address: Document, ready: bool) -> Document:
    optional_fields = {key: address[key] for key in ("hostname", "nodeName", "targetRef") if address.get(key)}
    return {"addresses": [address["ip"]], "conditions": {"ready": ready}, **optional_fields}


def _write(
    endpoints: Endpoints, group: Group, addresses: list[Document], existing: EndpointSlice | None, plan: Plan
) -> None:
    labels = {**endpoints.metadata.labels, SERVICE_NAME_LABEL: endpoints.name, SLICE_MANAGED_BY: MANAGED_BY}
    if existing is None:
        document = slice_document(endpoints, group, addresses, labels)
        plan.add(Create(document, endpoints.namespace), f"mirror {len(addresses)} addresses of {endpoints.key}")
        return
    patch: Document = {}
    if EndpointSlice.from_dict({"endpoints": addresses}).endpoints != existing.endpoints:
        patch["endpoints"] = addresses
    if existing.metadata.labels != labels:
        removed_labels = dict.fromkeys(key for key in existing.metadata.labels if key not in labels)
        patch["metadata"] = {"labels": {**removed_labels, **labels}}
    if patch:
        change = Patch.of(existing, patch)
        plan.add(change, f"{endpoints.key} changed")


class EndpointSliceMirroringController(Controller[NamespacedName, View]):
    """Reconciles an Endpoints object when it, its Service or one of its slices changes."""

    name = NAME
    subject = "Endpoints"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._endpoints = context.cache(Endpoints)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Service | Endpoints | None, new: Service | Endpoints | None) -> None:
            obj = new or old
            assert obj is not None
            service = self._services.get(obj.namespace, obj.name)
            if isinstance(obj, Service) or service is None or not service.spec.selector:
                enqueue((obj.namespace, obj.name), obj.metadata.revision)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for mirror in (old, new):
                if mirror is not None and mirror.metadata.labels.get(SLICE_MANAGED_BY) == MANAGED_BY:
                    enqueue(
                        (mirror.namespace, mirror.metadata.labels.get(SERVICE_NAME_LABEL, "")), mirror.metadata.revision
                    )

        self._services.subscribe(changed)
        self._endpoints.subscribe(changed)
        self._slices.subscribe(slice_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        slices = tuple(
            mirror
            for mirror in self._slices.by_index("service", f"{key[0]}/{key[1]}")
            if mirror.metadata.labels.get(SLICE_MANAGED_BY) == MANAGED_BY
        )
        endpoints = self._endpoints.get(*key)
        if endpoints is None and not slices:
            return None
        return View(endpoints, self._services.get(*key), slices)
