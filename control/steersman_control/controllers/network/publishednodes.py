"""Records the nodes that have answered on a Compose service's published ports, so that the scheduler can return to them.

Such a port answers only where the service runs, and clients know that node's address. Between two containers, no pod
is left to say which node that was. The pod template cannot say it either, because each change would replace the pods.

The nodes that serve now come first, and the others follow from the most recent. So after a failover, the service stays
on its new node.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Final

from steersman._reconciliation.intents import Failure, Patch, Plan, Result
from steersman.types import EndpointSlice, Service
from steersman_common.annotations import PUBLISHED_ON
from steersman_common.network.publishedports import is_published_ports, recent_nodes
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.network.endpointslice import service_of
from steersman_control.controllers.network.nodebalancer import MAX_NODES, serving_nodes

NAME: Final = "published-nodes-controller"


@dataclass(frozen=True, slots=True)
class View:
    """The Service of some published ports, and the nodes with its serving pods."""

    service: Service
    serving: frozenset[str]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Move the serving nodes to the front of the Service's list."""
    plan = Plan()
    recorded = recent_nodes(view.service)
    known = [*recorded, *sorted(view.serving.difference(recorded))]
    nodes = sorted(known, key=lambda node: node not in view.serving)[:MAX_NODES]
    if nodes != recorded:
        patch = {"metadata": {"annotations": {PUBLISHED_ON: ",".join(nodes)}}}
        plan.add(Patch.of(view.service, patch), f"{view.service.key} was last served on {nodes[0]}")
    return plan.result()


class PublishedNodesController(Controller[str, View]):
    """Reconciles the Service of a Compose service's published ports when it or its endpoints change."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._slices = context.cache(EndpointSlice, service=service_of)

    def watch(self, enqueue: Enqueue) -> None:
        def service_changed(_old: Service | None, new: Service | None) -> None:
            if new is not None and is_published_ports(new):
                enqueue(new.key, self._services.change_revision)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for key in service_of(new or old):  # type: ignore[arg-type]
                if self._service(key) is not None:
                    enqueue(key, self._slices.change_revision)

        self._services.subscribe(service_changed)
        self._slices.subscribe(slice_changed)

    def _service(self, key: str) -> Service | None:
        service = self._services.get(*key.split("/"))
        return service if service is not None and is_published_ports(service) else None

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        service = self._service(key)
        return None if service is None else View(service, serving_nodes(self._slices.by_index("service", key)))
