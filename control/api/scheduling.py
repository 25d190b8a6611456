"""The API for external schedulers: pending pods, free node capacity and bindings.

They need the rights of any scheduler: to list pods and nodes, and to create pods/binding.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from control.api.context import ApiContext
from control.api.errors import no_leader
from control.api.handlers import BATCH_LIMIT, Handlers
from control.api.messages import object_of_kv
from control.identity import Caller
from control.scheduler.offers import Offers
from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2, scheduling_pb2

WAIT_MAX_S: Final = 20


class SchedulingHandlers:
    """`Scheduling`, as `(request, caller) -> response`. `offers`: the scheduler's while this member leads, else None."""

    def __init__(self, context: ApiContext, handlers: Handlers, offers: Callable[[], Offers | None]) -> None:
        self._context = context
        self._handlers = handlers
        self._offers = offers

    def _present(self) -> Offers:
        found = self._offers() if self._context.leadership.is_self else None
        if found is None:
            raise no_leader(self._context.leadership.leader)
        return found

    async def offers(self, request: scheduling_pb2.OffersRequest, caller: Caller) -> scheduling_pb2.OffersResponse:
        """Pods that wait, and room."""
        context = self._context
        pods, nodes = context.registry.find(kind="Pod"), context.registry.find(kind="Node")
        context.require(caller, "list", pods)
        context.require(caller, "list", nodes)
        if not request.scheduler_name:
            raise bad_request("specify the scheduler's name, as used in the pods' spec.schedulerName")
        offers = self._present()
        response = scheduling_pb2.OffersResponse()
        for one in await offers.waiting(request.scheduler_name, min(max(request.wait_seconds, 0), WAIT_MAX_S)):
            kv = context.store.peek(pods.key(one.pod.namespace, one.pod.name))
            if kv is not None:
                response.pods.add(pod=object_of_kv(pods, kv), nodes=one.nodes, refused=one.refused)
        for node, free, labels, unschedulable in offers.free():
            response.offers.add(node=node, free=free, labels=labels, unschedulable=unschedulable)
        return response

    async def bind(self, request: scheduling_pb2.BindRequest, caller: Caller) -> scheduling_pb2.BindResponse:
        """Book, then bind."""
        placements = request.placements
        if len(placements) > BATCH_LIMIT:
            raise bad_request(f"at most {BATCH_LIMIT} pods can be bound in one request, not {len(placements)}")
        pods = self._context.registry.find(kind="Pod")
        for one in placements:
            self._context.require(caller, "create", pods, one.namespace, one.name, "binding")
        offers = self._present()
        wanted = [(one.namespace, one.name, one.uid, one.node) for one in placements]
        refused = offers.book(wanted, together=request.together)
        booked = [number for number, why in enumerate(refused) if not why]
        try:
            for number, error in zip(
                booked,
                await self._write(
                    [_binding(placements[number]) for number in booked], caller, together=request.together
                ),
                strict=True,
            ):
                refused[number] = error
        finally:
            offers.release(wanted[number][2] for number in booked if refused[number])
        return scheduling_pb2.BindResponse(refused=refused)

    async def _write(self, bindings: list[objects_pb2.CreateRequest], caller: Caller, *, together: bool) -> list[str]:
        """Write the bindings; return the reason why each was refused, or an empty one."""
        if not bindings:
            return []
        if together:
            try:
                await self._handlers.create_together(bindings, caller)
            except ApiError as error:
                return [error.message] * len(bindings)
            return [""] * len(bindings)
        batch = objects_pb2.BatchRequest(writes=[objects_pb2.BatchRequest.Write(create=one) for one in bindings])
        answer = await self._handlers.batch(batch, caller)
        return [result.error.message if result.HasField("error") else "" for result in answer.results]


def _binding(one: scheduling_pb2.BindRequest.Placement) -> objects_pb2.CreateRequest:
    document = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": one.name, "namespace": one.namespace, "uid": one.uid},
        "target": {"apiVersion": "v1", "kind": "Node", "name": one.node},
    }
    return objects_pb2.CreateRequest(
        object=objects_pb2.Object(json=json.dumps(document).encode()),
        namespace=one.namespace,
        name=one.name,
        subresource="binding",
    )
