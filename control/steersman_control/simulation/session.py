"""One simulation. It holds a copy of the cluster, and serves one caller's requests.

The copy first settles, so that changes already in progress are not attributed to the caller. Requests are then served
one at a time, and no simulated time passes between them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import aclosing, suppress
from typing import Any, Final

from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from steersman.clock import ManualClock
from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2
from steersman.v1 import simulation_pb2 as pb
from steersman_control import registry
from steersman_control.api.audit.messages import OBJECT_METHODS, attributes_of
from steersman_control.api.local import LocalTransport
from steersman_control.api.pythonpolicies.definition import GROUP, PLURAL
from steersman_control.api.simulations import Start, UndoForecast
from steersman_control.registry import Resource
from steersman_control.simulation import forecast, undo
from steersman_control.simulation.cluster import TIME_DRIVEN_CONTROLLERS, SimulatedCluster
from steersman_control.store.interface import KeyValue
from steersman_control.views.kinds import Pod

WRITES: Final = ("Create", "Update", "Apply", "Patch", "Delete", "DeleteCollection", "Batch")
METHODS: Final = objects_pb2.DESCRIPTOR.services_by_name["Objects"].methods_by_name
DRAIN_S: Final = 0.01  # enough time for a watch to deliver all pending events
CANNOT_START: Final = (
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CrashLoopBackOff",
)


class Simulation:
    """The simulation of one caller."""

    without: tuple[str, ...] = TIME_DRIVEN_CONTROLLERS

    def __init__(self, start: Start, clock: ManualClock) -> None:
        self._start = start
        self.cluster = SimulatedCluster(
            start.seed,
            clock=clock,
            settings=start.settings,
            without=self.without,
            trusted_policies=start.trusted_policies,
        )
        self._transport = LocalTransport(self.cluster.handlers, start.caller)
        self._before: dict[str, KeyValue] = {}
        self._kinds_before: tuple[Resource, ...] = ()
        self._refused: dict[tuple[str, ...], forecast.Thing] = {}

    async def begin(self, chunks: Iterator[bytes]) -> None:
        """Load the state, and let it settle."""
        self._load(chunks)
        await self.cluster.start()
        await self._take_baseline()

    async def forecast_undo(self, chunks: Iterator[bytes]) -> UndoForecast:
        """Load the state, try the undo on it, and stop."""
        self._load(chunks)
        try:
            return await undo.forecast_undo(self.cluster, self._start.caller, self._start.undo)
        finally:
            await self.cluster.stop()

    def _load(self, chunks: Iterator[bytes]) -> None:
        cluster = self.cluster
        cluster.store.restore(chunks)
        nodes = [registry.decode_stored(kv.value) for kv in cluster.store.present("/core/nodes/").kvs]
        cluster.nodes.alive |= {node["metadata"]["name"] for node in nodes if _is_alive(node)}
        cluster.nodes.starts = _startable([kv.value for kv in cluster.store.present("/core/pods/").kvs])

    async def _take_baseline(self) -> None:
        await self.cluster.settle()
        self._before = self.cluster.state()
        self._kinds_before = tuple(self.cluster.context.registry.resources)

    async def answer(self, request: pb.SimulationRequest) -> pb.SimulationResponse:
        """Serve one request. An ApiError becomes an error response."""
        try:
            match request.WhichOneof("request"):
                case "call":
                    answer = await self._call(request.call.method, request.call.request)
                    return pb.SimulationResponse(answer=answer.SerializeToString())
                case "wait":
                    return pb.SimulationResponse(changed=await self.cluster.wait(max(request.wait.seconds, 0.0)))
                case "kill_nodes":
                    self._kill(request.kill_nodes.names)
                    return pb.SimulationResponse(changed=True)
                case "foretell":
                    return pb.SimulationResponse(forecast=await self._forecast())
            raise bad_request("the simulation request is empty")
        except ApiError as error:
            return pb.SimulationResponse(error=error.to_proto())

    async def _call(self, method: str, data: bytes) -> Message:
        """Call a method of the Objects service with the caller's permissions. Raises ApiError."""
        if method not in METHODS:
            raise ApiError("MethodNotAllowed", f"the service Objects has no method {method!r}")
        try:
            request: Any = GetMessageClass(METHODS[method].input_type).FromString(data)
        except DecodeError as error:
            raise bad_request(f"{method}: {error}") from None
        if method == "Watch":
            return await self._next_events(request)
        try:
            answer: Message = await self._transport.unary("Objects", method, request)
        except ApiError as error:
            if method in WRITES:
                self._track_rejections(method, request, [error])
            raise
        if isinstance(answer, objects_pb2.BatchResponse):
            errors = [
                ApiError.from_proto(result.error) if result.HasField("error") else None for result in answer.results
            ]
            self._track_rejections(method, request, errors)
        elif method in WRITES:
            self._track_rejections(method, request, [None])
        return answer

    def _track_rejections(self, method: str, request: Any, errors: list[ApiError | None]) -> None:
        """Remember each object's rejected write, until a write to that object succeeds."""
        kinds = self.cluster.context.registry
        for (attributes, _), error in zip(
            attributes_of(OBJECT_METHODS[method], request, self._start.caller, kinds), errors, strict=False
        ):
            key = attributes.group, attributes.resource, attributes.namespace, attributes.name
            self._refused.pop(key, None)
            if error is not None:
                api_version = f"{attributes.group}/{attributes.version}" if attributes.group else attributes.version
                kind = kinds.find(api_version=api_version, name=attributes.resource).kind if attributes.resource else ""
                self._refused[key] = forecast.Thing(
                    api_version=api_version,
                    kind=kind,
                    namespace=attributes.namespace,
                    name=attributes.name,
                    reason=error.message,
                )

    async def _next_events(self, request: objects_pb2.WatchRequest) -> objects_pb2.WatchResponse:
        """Advance the clock until a watch has events. Raises ApiError Expired if nothing changes any more."""
        while True:
            synced = await self._pending_events(request)
            if synced.events or not request.revision:
                return synced
            if not await self.cluster.wait(0.0):
                raise ApiError("Expired", "the simulation has finished: there will be no more changes")

    async def _pending_events(self, request: objects_pb2.WatchRequest) -> objects_pb2.WatchResponse:
        request.bookmarks = False
        synced = objects_pb2.WatchResponse(revision=self.cluster.store.revision, synced=True)
        stream: Any = self._transport.stream("Objects", "Watch", request)
        with suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_S), aclosing(stream):
                async for response in stream:
                    synced.events.extend(response.events)
                    synced.revision = max(synced.revision, response.revision)
        return synced

    def _kill(self, names: Any) -> None:
        """Stop the agents of these nodes. Raises ApiError."""
        context = self.cluster.context
        nodes = context.registry.find(kind="Node")
        for name in names:
            context.require(self._start.caller, "get", nodes, name=name)
            if self.cluster.store.peek(nodes.key("", name)) is None:
                raise ApiError("NotFound", f'nodes "{name}" not found', kind="nodes", name=name)
        self.cluster.nodes.alive -= set(names)

    async def _forecast(self) -> pb.Forecast:
        seconds = await self.cluster.settle()
        context = self.cluster.context

        def may(resource: Resource, namespace: str, name: str) -> bool:
            with suppress(ApiError):
                context.require(self._start.caller, "get", resource, namespace, name)
                return True
            return False

        kinds = context.registry.copy()  # with the kinds whose definitions have been deleted
        kinds.set_custom((*context.registry.resources, *self._kinds_before))
        result = forecast.forecast(self._before, self.cluster.state(), kinds, may)
        result.revision, result.seconds = self._start.revision, seconds
        result.assumptions.extend(self.cluster.assumptions)
        for number, refused in enumerate(self._refused.values()):
            result.refused.insert(number, refused)
        for policy in self.cluster.policies.present():
            if policy.last_failure and may(kinds.find(name=f"{PLURAL}.{GROUP}"), "", policy.name):
                result.failed_policies.add(name=policy.name, reason=policy.last_failure)
        return result


def _is_alive(node: dict[str, Any]) -> bool:
    """Return whether a node's agent has reported recently."""
    conditions = node.get("status", {}).get("conditions", ())
    return any(condition["type"] == "Ready" and condition["status"] != "Unknown" for condition in conditions)


def _startable(pods: list[bytes]) -> Any:
    """Return a predicate for whether a pod will start.

    A pod will not start if one of its images is failing in the cluster, and no ready container uses that image.
    """
    working: set[str] = set()
    failing: set[str] = set()
    for value in pods:
        pod = registry.decode_stored(value)
        images = {container["name"]: container.get("image", "") for container in pod["spec"]["containers"]}
        for status in pod.get("status", {}).get("containerStatuses", ()):
            waiting = status.get("state", {}).get("waiting") or {}
            if status.get("ready"):
                working.add(images.get(status["name"], ""))
            elif waiting.get("reason") in CANNOT_START:
                failing.add(images.get(status["name"], ""))
    broken = failing - working

    def starts(pod: Pod) -> bool:
        return not any(container.image in broken for container in pod.spec.containers)

    return starts
