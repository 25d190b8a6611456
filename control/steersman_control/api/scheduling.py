"""The API for external schedulers: pending pods, free node capacity and bindings.

Callers need the permissions of any scheduler: to list pods and nodes, and to create pods/binding.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2, scheduling_pb2
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import no_leader
from steersman_control.api.handlers import Handlers
from steersman_control.api.messages import BATCH_LIMIT, object_of_kv
from steersman_control.ca.identity import Caller
from steersman_control.scheduler import fit
from steersman_control.scheduler.offers import Offers

WAIT_MAX_S: Final = 20


class SchedulingHandlers:
    """`Scheduling`, as `(request, caller) -> response`. `offers` returns None unless this member leads."""

    def __init__(self, context: ApiContext, handlers: Handlers, offers: Callable[[], Offers | None]) -> None:
        self._context = context
        self._handlers = handlers
        self._offers = offers

    def _leader_offers(self) -> Offers:
        offers = self._offers() if self._context.leadership.is_self else None
        if offers is None:
            raise no_leader(self._context.leadership.leader)
        return offers

    async def offers(self, request: scheduling_pb2.OffersRequest, caller: Caller) -> scheduling_pb2.OffersResponse:
        """Return a scheduler's pending pods and the nodes' free capacity."""
        context = self._context
        pods, nodes = context.registry.find(kind="Pod"), context.registry.find(kind="Node")
        context.require(caller, "list", pods)
        context.require(caller, "list", nodes)
        if not request.scheduler_name:
            raise bad_request("specify the scheduler's name, as used in the pods' spec.schedulerName")
        offers = self._leader_offers()
        response = scheduling_pb2.OffersResponse()
        for pending in await offers.waiting(request.scheduler_name, min(max(request.wait_seconds, 0), WAIT_MAX_S)):
            kv = context.store.peek(pods.key(pending.pod.namespace, pending.pod.name))
            if kv is not None:
                response.pods.add(pod=object_of_kv(pods, kv), nodes=pending.nodes, refused=pending.refused)
        for node, free, labels, unschedulable in offers.free():
            response.offers.add(node=node, free=free, labels=labels, unschedulable=unschedulable)
        return response

    async def fit(self, request: scheduling_pb2.FitRequest, caller: Caller) -> scheduling_pb2.FitResponse:
        """Return the nodes on which some pods fit together."""
        for kind in ("Pod", "Node"):
            self._context.require(caller, "list", self._context.registry.find(kind=kind))
        if not request.pods or len(request.pods) + len(request.assumed) > BATCH_LIMIT:
            raise bad_request(f"specify between 1 and {BATCH_LIMIT} pods")
        try:
            pods = [fit.imagined(pod) for pod in request.pods]
            assumed = [(fit.imagined(entry.pod), entry.node) for entry in request.assumed]
        except ValueError as error:
            raise bad_request(f"invalid pod: {error}") from None
        nodes, refused = self._leader_offers().fit(pods, assumed, request.lost_node)
        return scheduling_pb2.FitResponse(nodes=nodes, refused=refused)

    async def bind(self, request: scheduling_pb2.BindRequest, caller: Caller) -> scheduling_pb2.BindResponse:
        """Reserve capacity for the placements, then write their bindings."""
        placements = request.placements
        if len(placements) > BATCH_LIMIT:
            raise bad_request(f"at most {BATCH_LIMIT} pods can be bound in one request, not {len(placements)}")
        pods = self._context.registry.find(kind="Pod")
        for placement in placements:
            self._context.require(caller, "create", pods, placement.namespace, placement.name, "binding")
        offers = self._leader_offers()
        reservations = [
            (placement.namespace, placement.name, placement.uid, placement.node) for placement in placements
        ]
        refusals = offers.book(reservations, together=request.together)
        booked = [position for position, reason in enumerate(refusals) if not reason]
        try:
            for position, error in zip(
                booked,
                await self._write(
                    [_binding(placements[position]) for position in booked], caller, together=request.together
                ),
                strict=True,
            ):
                refusals[position] = error
        finally:
            offers.release(reservations[position][2] for position in booked if refusals[position])
        return scheduling_pb2.BindResponse(refused=refusals)

    async def _write(self, bindings: list[objects_pb2.CreateRequest], caller: Caller, *, together: bool) -> list[str]:
        """Write the bindings. Return each binding's error message, or "" if it succeeded."""
        if not bindings:
            return []
        if together:
            try:
                await self._handlers.create_together(bindings, caller)
            except ApiError as error:
                return [error.message] * len(bindings)
            return [""] * len(bindings)
        batch = objects_pb2.BatchRequest(
            writes=[objects_pb2.BatchRequest.Write(create=binding) for binding in bindings]
        )
        response = await self._handlers.batch(batch, caller)
        return [result.error.message if result.HasField("error") else "" for result in response.results]


def _binding(placement: scheduling_pb2.BindRequest.Placement) -> objects_pb2.CreateRequest:
    document = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": placement.name, "namespace": placement.namespace, "uid": placement.uid},
        "target": {"apiVersion": "v1", "kind": "Node", "name": placement.node},
    }
    return objects_pb2.CreateRequest(
        object=objects_pb2.Object(json=json.dumps(document).encode()),
        namespace=placement.namespace,
        name=placement.name,
        subresource="binding",
    )
