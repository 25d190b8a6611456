"""Runs the simulated pods of all nodes, and writes their statuses and events.

A pod's status is written only when the simulated pod has changed, so a status that a test writes stays until then. A
pod that was already running when it was first seen, as in a copy of a real cluster, is left alone until it is deleted.

Pods are handled in the order of their keys, and times come from the host's clock, so a simulation is deterministic.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import Final, NamedTuple

import msgspec

from steersman import ApiError, AsyncClient, Cache
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types import Node, PartialObject, core
from steersman.v1 import objects_pb2 as pb
from steersman_common.kubelet.events import EventRecorder
from steersman_common.kubelet.phase import FINISHED
from steersman_common.pods import failover
from steersman_control.api.context import ApiContext
from steersman_control.sessions.podstatus import agent_options, final_status, merged_status
from steersman_control.simulation.pods.checkinghost import CHECKED_KINDS
from steersman_control.simulation.pods.host import Host, NodeUse
from steersman_control.simulation.pods.pod import SimulatedPod, record_events
from steersman_control.views.kinds import Pod

log = logging.getLogger(__name__)

BATCH_PODS: Final = 50  # pods whose writes share one request
RETRY_S: Final = 1.0  # after a write that was refused, for example by a webhook


@dataclass(slots=True)
class Placed:
    """A simulated pod, and the last status that was written for it."""

    pod: SimulatedPod
    node: str
    reported: Document | None = None
    next_at: float = math.inf


@dataclass(slots=True)
class Placements:
    """All simulated pods by key, and each node's resources and number of addresses handed out."""

    pods: dict[str, Placed] = field(default_factory=dict)
    addresses: dict[str, int] = field(default_factory=dict)
    nodes: dict[str, NodeUse] = field(default_factory=dict)


class _Write(NamedTuple):
    """A write of a pod. `status` is the simulated status that it reports. `fallback` follows if it is refused."""

    key: str
    request: pb.UpdateRequest | pb.DeleteRequest
    status: Document | None = None
    fallback: pb.DeleteRequest | None = None


class Kubelets:
    """The kubelets of all simulated nodes.

    Attributes:
        alive: the nodes that act on their pods.
        starts: returns whether a node tries to start a pending pod.
        delay_s: the time that a node takes to act on a change.
        acting: held while the nodes write.
        detailed: whether pods get the kubelet's events, and a final status before their removal. Forecasts need neither.
    """

    delay_s = 0.0
    detailed = False

    def __init__(self, context: ApiContext, client: AsyncClient, host: Host) -> None:
        self.host = host
        self.alive: set[str] = set()
        self.starts: Callable[[core.Pod], bool] = lambda _: True
        self.placements = Placements()
        self._context = context
        self._client = client
        self._clock = context.clock
        self._cache: Cache[Pod] | None = None
        self._dirty: set[str] = set()  # the keys of pods that may have something to do
        self._changed = asyncio.Event()
        self._progress = asyncio.Event()
        self.acting = asyncio.Lock()
        self._recorders: dict[str, EventRecorder] = {}  # by node
        self._events: list[bytes] = []

    # --- noticing changes ---

    def follow(self, pods: Cache[Pod]) -> None:
        """Watch the pods in this cache."""
        self._cache = pods
        pods.subscribe(self._pod_changed)

    async def follow_references(self) -> None:
        """Check the pods again when an object changes that they may be waiting for. Runs until cancelled."""

        def changed(_old: PartialObject | None, new: PartialObject | None) -> None:
            if new is not None:
                self.wake(new.namespace, waiting_only=not new.namespace)

        async with asyncio.TaskGroup() as group:
            for kind in CHECKED_KINDS:
                cache = Cache(self._client, PartialObject, resource=kind, entropy=self._context.entropy)
                cache.subscribe(changed)
                group.create_task(cache.run())

    def wake(self, namespace: str = "", *, waiting_only: bool = False) -> None:
        """Check the pods of one namespace again, or of all. With `waiting_only`, check those without a sandbox."""
        for key, placed in self.placements.pods.items():
            if waiting_only and placed.pod.local.sandbox_ready:
                continue
            if namespace in ("", placed.pod.local.namespace):
                self._dirty.add(key)
        self._changed.set()

    def restore(self, placements: Placements) -> None:
        """Return to earlier placements, after the store has been reset to the same moment."""
        self.placements = placements
        self._recorders.clear()  # the Events that they count are gone
        self.wake()

    def _pod_changed(self, old: Pod | None, new: Pod | None) -> None:
        pod = new or old
        assert pod is not None
        if old is not None and new is not None and _is_only_progress(old, new):
            return
        if pod.key in self.placements.pods or (pod.spec.node_name and (pod.deleting or pod.status.phase == "Pending")):
            self._dirty.add(pod.key)
            self._changed.set()

    async def progress(self) -> None:
        """Wait until the nodes have acted again."""
        await self._progress.wait()

    # --- acting ---

    def due(self) -> list[str]:
        """Return the keys of the pods that their nodes must look at."""
        now = self._clock.monotonic()
        self._dirty.update(key for key, placed in self.placements.pods.items() if placed.next_at <= now)
        return [key for key in sorted(self._dirty) if self._can_act(key)]

    def _can_act(self, key: str) -> bool:
        assert self._cache is not None
        pod = self._cache.get(*key.split("/"))
        placed = self.placements.pods.get(key)
        if pod is None or not pod.spec.node_name or (placed is not None and placed.pod.local.uid != pod.uid):
            return True  # there is state to forget
        if pod.spec.node_name not in self.alive:
            return False
        return placed is not None or pod.deleting or self.starts(pod)

    async def run(self) -> None:
        """Act on pods until cancelled."""
        while True:
            timers = (placed.next_at for placed in self.placements.pods.values() if placed.node in self.alive)
            wait_s = min(timers, default=math.inf) - self._clock.monotonic()
            with suppress(TimeoutError):
                async with asyncio.timeout(None if wait_s == math.inf else wait_s):
                    await self._changed.wait()
            await asyncio.sleep(self.delay_s)
            self._changed.clear()
            await self.act(*self.due())

    async def act(self, *keys: str) -> None:
        """Take one step for each of these pods, and write the results."""
        async with self.acting:
            self._release_ended(keys)
            for start in range(0, len(keys), BATCH_PODS):
                writes = [write for key in keys[start : start + BATCH_PODS] if (write := self._advance(key))]
                await self._write(writes)
            self._wake_resized()
            self._progress.set()
            self._progress = asyncio.Event()

    def _release_ended(self, keys: Iterable[str]) -> None:
        """Free what ended pods hold before any new pod is admitted, whatever the order of their keys."""
        for key in keys:
            if (placed := self.placements.pods.get(key)) is None:
                continue
            document = self._context.find("Pod", *key.split("/")) or {"metadata": {}}
            metadata = document["metadata"]
            if metadata.get("uid") != placed.pod.local.uid or document["status"].get("phase") in FINISHED:
                placed.pod.release()
            elif "deletionTimestamp" in metadata:
                self.placements.nodes[placed.node].ports.release(metadata["uid"])

    def _wake_resized(self) -> None:
        for node in self.placements.nodes.values():
            while node.resized:
                self._retry(node.resized.pop())

    def _advance(self, key: str) -> _Write | None:
        """Advance a pod, and return the write that reports it."""
        self._dirty.discard(key)
        document = self._context.find("Pod", *key.split("/"))
        pod = core.Pod.from_dict(document) if document is not None else None
        placed = self.placements.pods.get(key)
        if placed is not None and (pod is None or pod.uid != placed.pod.local.uid):
            self.placements.pods.pop(key).pod.release()
            placed = None
        if document is None or pod is None or not pod.spec.node_name:
            return None
        is_new = placed is None and pod.status.phase == "Pending"
        if pod.spec.node_name not in self.alive or (is_new and not pod.deleting and not self.starts(pod)):
            self._dirty.add(key)
            return None
        if is_new:
            placed = self.placements.pods[key] = self._place(pod)
        if placed is None or (pod.finished and not placed.pod.stopping):  # another writer has decided its status
            if placed is not None:
                placed.next_at = math.inf
            return self._removal(pod, document, document["status"]) if pod.deleting else None

        step = placed.pod.advance(pod, self.host)
        placed.next_at = step.next_at
        if self.detailed:
            record_events(step, self._recorder(placed.node))
        status = placed.pod.status(step)
        if pod.deleting and placed.pod.stopped:
            return self._removal(pod, document, merged_status(status, document["status"]))
        own_status = merged_status(status, {})  # without the conditions of other writers
        if own_status == placed.reported and not failover.is_marked_unknown(pod):
            return None
        return _Write(key, _status_update(pod, document, merged_status(status, document["status"])), own_status)

    def _removal(self, pod: core.Pod, document: Document, status: Document) -> _Write | None:
        """Return the next write for a deleted pod that has stopped: its final status, and then its removal."""
        request = None
        if pod.metadata.deletion_grace_period_seconds != 0:  # otherwise only finalizers keep it
            request = self._client.delete_request(Pod, pod.name, pod.namespace, grace=0, uid=pod.uid)
            request.options.CopyFrom(agent_options(pod.spec.node_name, pod.metadata.revision))
        if self.detailed and not pod.finished:
            status = final_status(status, pod.status.phase, rfc3339(self._clock.now()))
            return _Write(pod.key, _status_update(pod, document, status), fallback=request)
        return _Write(pod.key, request) if request is not None else None

    def _place(self, pod: core.Pod) -> Placed:
        node_name = pod.spec.node_name
        node = Node.from_dict(self._context.find("Node", "", node_name) or {})
        ip = pod.status.pod_ip or self._free_address(node_name, node.spec.pod_cidr)
        use = self.placements.nodes.setdefault(node_name, NodeUse())
        return Placed(SimulatedPod(pod, self.host, ip=ip, host_ip=node.internal_ip, node=use), node_name)

    def _free_address(self, node: str, pod_cidr: str) -> str:
        """Return the next address of a node's range, in rotation. Its first address is the gateway's."""
        network = ip_network(pod_cidr or self._context.network.cluster_cidr)
        size, counts = network.num_addresses - 3, self.placements.addresses
        in_use: set[str] = set()
        if counts.get(node, 0) >= size:
            in_use = {placed.pod.ip for placed in self.placements.pods.values() if not placed.pod.stopped}
        for _ in range(size):
            number = counts.get(node, 0)
            counts[node] = number + 1
            if (address := str(network[2 + number % size])) not in in_use:
                break
        return address

    def _recorder(self, node: str) -> EventRecorder:
        if node not in self._recorders:
            self._recorders[node] = EventRecorder(node, self._clock, self._events.append)
        return self._recorders[node]

    async def _write(self, writes: list[_Write]) -> None:
        """Write events and pods. The events come first, so that whoever sees a status finds its events."""
        events = [_event_write(document) for document in self._events]
        self._events.clear()
        if not writes and not events:
            return
        try:
            results = await self._client.batch([*events, *(write.request for write in writes)])
            errors = [result.error for result in results[len(events) :]]
        except ApiError as batch_error:
            errors = [batch_error] * len(writes)
        for write, error in zip(writes, errors, strict=True):
            placed = self.placements.pods.get(write.key)
            if error is None:
                if placed is not None:
                    placed.reported = write.status
            elif error.reason == "NotFound":
                continue
            elif error.reason == "Conflict":
                self._retry(write.key)
            elif write.fallback is not None:
                await self._write([_Write(write.key, write.fallback)])
            else:
                log.warning("cannot update the simulated pod %s, will retry: %s", write.key, error.message)
                asyncio.get_running_loop().call_later(RETRY_S, self._retry, write.key)

    def _retry(self, key: str) -> None:
        self._dirty.add(key)
        self._changed.set()


def _is_only_progress(old: Pod, new: Pod) -> bool:
    """Whether a change is a status report that needs no reaction. Most changes are the nodes' own reports."""
    if new.finished and not old.finished:  # a test may have written that, and the pod's resources are free
        return False
    if new.deleting or new.spec.readiness_gates or failover.is_marked_unknown(new):
        return False
    before, after = old.metadata, new.metadata
    return (
        old.spec.node_name == new.spec.node_name
        and (before.uid, before.generation) == (after.uid, after.generation)
        and (before.labels, before.annotations) == (after.labels, after.annotations)
    )


def _status_update(pod: core.Pod, document: Document, status: Document) -> pb.UpdateRequest:
    return pb.UpdateRequest(
        object=pb.Object(json=msgspec.json.encode({**document, "status": status})),
        subresource="status",
        options=agent_options(pod.spec.node_name, pod.metadata.revision),
    )


def _event_write(document: bytes) -> pb.CreateRequest | pb.UpdateRequest:
    event = msgspec.json.decode(document)
    stored, options = pb.Object(json=document), agent_options(event["source"]["host"], 0)
    if event["count"] > 1:
        return pb.UpdateRequest(object=stored, options=options)
    return pb.CreateRequest(object=stored, namespace=event["metadata"]["namespace"], options=options)
