"""Mirrors manually managed Endpoints to EndpointSlices, so that a Service without a selector can have backends.

Nodes read slices only, so each such object is mirrored into slices, one for each set of ports and address family,
owned by it. Not mirrored: the Endpoints of Services with a selector (their slices came first, `endpoints.py`), what is
labelled `endpointslice.kubernetes.io/skip-mirror: "true"`, leader-election records, and more than 1,000 addresses of a
slice. Slices that others wrote for such a Service are left alone. Source of the rules: KEP-1672's successor in
Kubernetes, EndpointSliceMirroring.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any, Final

from control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from control.controllers.framework.ownerreferences import controller_reference
from control.controllers.network.endpoints import API
from control.controllers.network.endpoints import MANAGED_BY as OURS
from control.controllers.network.endpointslice import GENERATED_BASE_MAX, MANAGED_BY_LABEL, SERVICE_LABEL, service_of
from control.views import Endpoints
from steersman._reconciliation.intents import Create, Delete, Failure, Patch, Plan, Result
from steersman.types import EndpointSlice, Service

NAME: Final = "endpointslice-mirroring-controller"
MANAGED_BY: Final = "endpointslicemirroring-controller.k8s.io"
SKIP_LABEL: Final = "endpointslice.kubernetes.io/skip-mirror"
LEADER_ANNOTATION: Final = "control-plane.alpha.kubernetes.io/leader"
ADDRESSES_MAX: Final = 1000  # of one slice, as Kubernetes mirrors them

Document = dict[str, Any]
Ports = tuple[tuple[str, int | None, str, str | None], ...]
Group = tuple[str, Ports]  # address family and ports: what a slice's endpoints share


@dataclass(frozen=True, slots=True)
class View:
    """An Endpoints object with its Service and its mirrored slices.

    Attributes:
    endpoints: what may be mirrored; None: it is gone.
    service: of the same name.
    slices: those that this controller wrote for it.
    """

    endpoints: Endpoints | None
    service: Service | None
    slices: tuple[EndpointSlice, ...]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Make the slices match the Endpoints."""
    plan = Plan()
    left = {}
    refusal = _not_mirrored(view)
    wanted = {} if refusal or view.endpoints is None else _wanted(view.endpoints)
    for one in sorted(view.slices, key=lambda one: one.name):
        group = (one.address_type, tuple((p.name, p.port, p.protocol, p.app_protocol) for p in one.ports))
        if one.deleting:
            continue
        if group in wanted and group not in left:
            left[group] = one
        else:
            plan.add(
                Delete(EndpointSlice, one.name, one.namespace, uid=one.uid),
                f"delete slice {one.name}: {refusal or 'no subset has its ports'}",
            )
    for group, addresses in wanted.items():
        assert view.endpoints is not None
        _write(view.endpoints, group, addresses, left.get(group), plan)
    return plan.result()


def _not_mirrored(view: View) -> str:
    """Why the Endpoints are not mirrored; empty: they are."""
    endpoints, service = view.endpoints, view.service
    if endpoints is None or endpoints.deleting:
        return "the Endpoints object no longer exists"
    if service is None or service.deleting:
        return "no Service has this name"
    if service.spec.selector or endpoints.key == "/".join(API) or OURS in endpoints.metadata.labels:
        return "another controller manages the Service's slices"
    if endpoints.metadata.labels.get(SKIP_LABEL) == "true":
        return f"the label {SKIP_LABEL} is set"
    if LEADER_ANNOTATION in endpoints.metadata.annotations:
        return "the Endpoints object is a leader election record"
    return ""


def _wanted(endpoints: Endpoints) -> dict[Group, list[Document]]:
    groups: dict[Group, list[Document]] = {}
    for subset in endpoints.subsets:
        ports = tuple(
            (p.get("name", ""), p.get("port"), p.get("protocol", "TCP"), p.get("appProtocol"))
            for p in subset.get("ports") or ()
        )
        for field, ready in (("addresses", True), ("notReadyAddresses", False)):
            for address in subset.get(field) or ():
                family = "IPv6" if ":" in address["ip"] else "IPv4"
                groups.setdefault((family, ports), []).append(_endpoint(address, ready))
    return {group: found[:ADDRESSES_MAX] for group, found in groups.items()}


def _endpoint(address: Document, ready: bool) -> Document:
    kept = {key: address[key] for key in ("hostname", "nodeName", "targetRef") if address.get(key)}
    return {"addresses": [address["ip"]], "conditions": {"ready": ready}, **kept}


def _write(
    endpoints: Endpoints, group: Group, addresses: list[Document], present: EndpointSlice | None, plan: Plan
) -> None:
    family, ports = group
    labels = {**endpoints.metadata.labels, SERVICE_LABEL: endpoints.name, MANAGED_BY_LABEL: MANAGED_BY}
    if present is None:
        document = {
            "apiVersion": EndpointSlice.API_VERSION,
            "kind": EndpointSlice.KIND,
            "metadata": {
                "generateName": f"{endpoints.name[:GENERATED_BASE_MAX]}-",
                "namespace": endpoints.namespace,
                "labels": labels,
                "ownerReferences": [controller_reference(endpoints)],
            },
            "addressType": family,
            "endpoints": addresses,
            "ports": [
                {"name": name, "port": port, "protocol": protocol} | ({"appProtocol": app} if app else {})
                for name, port, protocol, app in ports
            ],
        }
        plan.add(Create(document, endpoints.namespace), f"mirror {len(addresses)} addresses of {endpoints.key}")
        return
    patch: Document = {}
    if EndpointSlice.from_dict({"endpoints": addresses}).endpoints != present.endpoints:
        patch["endpoints"] = addresses
    if present.metadata.labels != labels:
        gone = dict.fromkeys(key for key in present.metadata.labels if key not in labels)
        patch["metadata"] = {"labels": {**gone, **labels}}
    if patch:
        change = Patch(EndpointSlice, present.name, patch, present.namespace, uid=present.uid)
        plan.add(change, f"{endpoints.key} changed")


class EndpointSliceMirroringController(Controller[NamespacedName, View]):
    """Looks at Endpoints when they, their Service or one of their slices change."""

    name = NAME
    subject = "Endpoints"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._endpoints = context.cache(Endpoints)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Service | Endpoints | None, new: Service | Endpoints | None) -> None:
            one = new or old
            assert one is not None
            if OURS not in one.metadata.labels:
                enqueue((one.namespace, one.name), one.metadata.revision)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for one in (old, new):
                if one is not None and one.metadata.labels.get(MANAGED_BY_LABEL) == MANAGED_BY:
                    enqueue((one.namespace, one.metadata.labels.get(SERVICE_LABEL, "")), one.metadata.revision)

        self._services.subscribe(changed)
        self._endpoints.subscribe(changed)
        self._slices.subscribe(slice_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        slices = tuple(
            one
            for one in self._slices.by_index("service", f"{key[0]}/{key[1]}")
            if one.metadata.labels.get(MANAGED_BY_LABEL) == MANAGED_BY
        )
        endpoints = self._endpoints.get(*key)
        if endpoints is None and not slices:
            return None
        return View(endpoints, self._services.get(*key), slices)
