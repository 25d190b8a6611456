"""The scheduler's loop: watch, take a batch of pods, decide, bind them all in one call.

A decision is added to the node table at once (the pod is "assumed"), and the watch later confirms it. If the binding
fails, the pod is removed from the table and retried after a back-off, unless it has been bound or deleted meanwhile.

A pod with unbound claims keeps its reservation while its volumes are provisioned, and is bound afterwards.

An unschedulable pod gets the condition PodScheduled=False and a FailedScheduling event, and waits in the queue. If
preemption can make it fit, the victims are deleted, and their capacity is reserved for the pod (`_nominated`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace
from prometheus_client import Counter, Gauge, Histogram

from steersman import ApiError, AsyncClient, Cache
from steersman._reconciliation.events import Recorder
from steersman.clock import Clock, rfc3339
from steersman.types import Namespace, Node
from steersman.types.core import ObjectReference
from steersman.types.meta import Condition
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from steersman.v1 import objects_pb2 as pb
from steersman_common.volumes.local import SELECTED_NODE
from steersman_control.scheduler.decide import Decision, FilterCache, Profile, RefusalCount, passing
from steersman_control.scheduler.explain import NO_NODES, explain
from steersman_control.scheduler.extender import Extender, Opinions
from steersman_control.scheduler.filters import node_volume_limits, volume_binding, volume_zone
from steersman_control.scheduler.nodes import NodeTable
from steersman_control.scheduler.nominations import Nomination, place_or_preempt
from steersman_control.scheduler.offers import Offers
from steersman_control.scheduler.plugin import ClusterEvent
from steersman_control.scheduler.pod import PodInfo, pod_info, pod_requests
from steersman_control.scheduler.preempt import Preemption, violating_budgets
from steersman_control.scheduler.queue import QueuedPod, SchedulingQueue
from steersman_control.scheduler.siblings import SiblingLookup
from steersman_control.scheduler.volumes import VolumeLookup
from steersman_control.views.kinds import Pod
from steersman_control.watchdog import SET_ASIDE, WATCHDOG, Attempt, SetAsideError
from steersman_control.watchdog.timeslice import TimeSlice

log = logging.getLogger(__name__)

NAME = "scheduler"
COMPONENT = "default-scheduler"  # the source of its events, as kubectl users know it
BATCH_MAX = 128  # pods per round: 50 ms of decisions at 1,000 nodes, between two yields to other work
MESSAGE_MAX = 1_000

ATTEMPTS = Counter("steersman_scheduler_attempts_total", "Scheduling attempts by result", ["profile", "result"])
VICTIMS = Counter("steersman_scheduler_preempted_total", "Pods preempted for a pod with higher priority")
REFUSALS = Counter("steersman_scheduler_refusals_total", "Unschedulable attempts by reason", ["plugin", "reason"])
DECISION = Histogram(
    "steersman_scheduler_decision_seconds",
    "Time to schedule one pod, including preemption",
    buckets=(0.00003, 0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0),
)
LATENCY = Histogram(
    "steersman_scheduler_pod_seconds",
    "Time from a pod's arrival in the queue to its binding",
    buckets=(0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 60.0),
)
PENDING = Gauge("steersman_scheduler_pending_pods", "Pods waiting to be scheduled", ["queue"])


@dataclass(frozen=True, slots=True)
class VolumeCaches:
    """The caches of the storage objects that the scheduler reads."""

    claims: Cache[PersistentVolumeClaim]
    volumes: Cache[PersistentVolume]
    classes: Cache[StorageClass]
    drivers: Cache[CSIDriver]
    csi_nodes: Cache[CSINode]
    capacities: Cache[CSIStorageCapacity]
    attachments: Cache[VolumeAttachment]

    def lookup(self) -> VolumeLookup:
        return VolumeLookup(
            self.claims.get,
            lambda name: self.volumes.get("", name),
            self.volumes.list,
            lambda name: self.classes.get("", name),
            lambda name: self.drivers.get("", name),
            self.csi_nodes.list,
            self.capacities.list,
            self.attachments.list,
        )


class Scheduler:
    """Places pods; those that name another scheduler are left alone."""

    def __init__(
        self,
        client: AsyncClient,
        pods: Cache[Pod],
        nodes: Cache[Node],
        namespaces: Cache[Namespace],
        budgets: Cache[PodDisruptionBudget],
        volumes: VolumeCaches,
        siblings: SiblingLookup,
        recorder: Recorder,
        clock: Clock,
        extender: Extender | None = None,
    ) -> None:
        self._extender = extender
        self._opinions = Opinions(extender) if extender is not None else None
        self._profile = Profile() if self._opinions is None else self._opinions.extended(Profile())
        self.nodes = NodeTable()
        self.nodes.volumes = volumes.lookup()
        self.nodes.siblings = siblings
        self._volumes = volumes
        self._client = client.acting_as(NAME)
        self._pod_cache = pods
        self._node_cache = nodes
        self._namespace_cache = namespaces
        self._budget_cache = budgets
        self._recorder = recorder
        self._clock = clock
        self.queue = SchedulingQueue(clock, self._profile.filters)
        self._filter_cache = FilterCache()
        # By UID: pods that wait for their victims to terminate, each with its nominated node.
        self._nominated: dict[str, Nomination] = {}
        self._displaced: set[str] = set()  # nominated pods to retry after the current batch
        # By UID: pods that wait for volumes. Some already have a reservation in the node table.
        self._awaiting_volumes: dict[str, PodInfo] = {}
        self._wake = asyncio.Event()
        self.offers = Offers(self.nodes, pods)  # for other schedulers

    def start(self) -> None:
        """Subscribe to the caches."""
        self.offers.start()
        self._node_cache.subscribe(self._node_changed)
        self._namespace_cache.subscribe(self._namespace_changed)
        self._pod_cache.subscribe(self._pod_changed)
        self._volumes.claims.subscribe(self._claim_changed)
        volumes = self._volumes
        others: tuple[Cache[Any], ...] = (
            volumes.volumes,
            volumes.classes,
            volumes.drivers,
            volumes.csi_nodes,
            volumes.capacities,
            volumes.attachments,
        )
        for cache in others:
            cache.subscribe(lambda _old, _new: self._requeue(ClusterEvent.VOLUMES))

    # --- watching ---

    def _node_changed(self, old: Node | None, new: Node | None) -> None:
        if new is None:
            assert old is not None
            self.nodes.remove_node(old.name)
            self._requeue(ClusterEvent.POD_REMOVED)  # its pods no longer count for affinity and spreading
            return
        change = _node_event(old, new)
        if change:
            self.nodes.set_node(new)
            self._requeue(change)
        elif old is not None and (old.status.images, old.status.addresses) != (new.status.images, new.status.addresses):
            self.nodes.set_node(new)

    def _namespace_changed(self, old: Namespace | None, new: Namespace | None) -> None:
        if new is None:
            assert old is not None
            self.nodes.remove_namespace(old.name)
            return
        self.nodes.set_namespace(new)
        if old is None or old.metadata.labels != new.metadata.labels:
            self._requeue(ClusterEvent.NAMESPACE_LABELS)

    def _pod_changed(self, old: Pod | None, new: Pod | None) -> None:
        if old is not None and new is not None and old.uid != new.uid:  # a new list shows a replacement as one change
            self._pod_changed(old, None)
            old = None
        pod = new or old
        assert pod is not None
        if new is None or new.finished:
            self._forget(pod.uid)
            if self.nodes.remove(pod.uid):
                self._requeue(ClusterEvent.POD_REMOVED)
        elif new.spec.node_name:
            self._forget(new.uid)
            self._bound_pod_changed(old, new)
        elif new.deleting or new.spec.scheduling_gates or new.spec.scheduler_name != self._profile.name:
            if new.uid in self._awaiting_volumes:
                self.nodes.remove(new.uid)
            self._forget(new.uid)
        elif new.uid in self.nodes.pods:
            pass  # assumed: its binding is under way
        elif new.uid in self.queue and old is not None and old.spec == new.spec and _same_labels(old, new):
            self.queue.refresh(pod_info(new))
        else:
            self.queue.add(pod_info(new))
            self._wake.set()

    def _bound_pod_changed(self, old: Pod | None, new: Pod) -> None:
        """Update a bound pod in the node table, unless its entry is still accurate."""
        node, known = new.spec.node_name, self.nodes.pods.get(new.uid)
        if known is not None and old is not None:
            row, counted = known
            if new.status.start_time and new.status.start_time != counted.started:
                self.nodes.set_start_time(new.uid, new.status.start_time)
            if old.spec.node_name and not _affects_scheduling(old, new) and counted.requests == pod_requests(new):
                return  # requests change with the status while a pod is resized
            assumed_there = not old.spec.node_name and self.nodes.names[row] == node
            if assumed_there and counted.revision == old.metadata.revision and _is_only_bound(old, new):
                self._requeue(ClusterEvent.POD_PLACED)
                return
        self.nodes.place(pod_info(new), node)
        self._requeue(ClusterEvent.POD_PLACED if known is None else ClusterEvent.POD_REMOVED)

    def _claim_changed(self, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
        if new is not None and (old is None or new.spec.volume_name != old.spec.volume_name):
            for uid, pod in self._awaiting_volumes.items():
                if pod.namespace == new.namespace and any(claim.name == new.name for claim in pod.claims):
                    self.queue.wake(uid)
                    self._wake.set()
        self._requeue(ClusterEvent.VOLUMES)

    def _forget(self, uid: str) -> None:
        """Stop trying to schedule a pod, and drop its nomination."""
        self._awaiting_volumes.pop(uid, None)
        self.queue.remove(uid)
        if self._nominated.pop(uid, None) is not None:
            self._requeue(ClusterEvent.POD_REMOVED)

    def _requeue(self, event: ClusterEvent) -> None:
        if self.queue.requeue(event):
            self._wake.set()

    # --- deciding ---

    async def run(self) -> None:
        """Place pods until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            if self._extender is not None:
                tasks.create_task(self._follow(self._extender))
            await self._place_pods()

    async def _follow(self, extender: Extender) -> None:
        while True:
            await extender.changed()
            self._requeue(~ClusterEvent(0))

    async def _place_pods(self) -> None:
        while True:
            if await self.round():
                await asyncio.sleep(0)
                continue
            self._wake.clear()
            try:
                async with asyncio.timeout(self.queue.next_delay()):
                    await self._wake.wait()
            except TimeoutError:
                self.queue.requeue_stale()

    async def round(self) -> bool:
        """Schedule and bind one batch of pods. Return whether any pod was due."""
        batch = self.queue.pop(BATCH_MAX)
        for name, length in self.queue.lengths().items():
            PENDING.labels(name).set(length)
        if not batch:
            return False
        if self._opinions is not None:
            await self._opinions.ask([queued.pod for queued in batch])
        decided: list[tuple[QueuedPod, Decision]] = []
        time_slice = TimeSlice(self._clock)
        preemptions: list[tuple[PodInfo, Preemption]] = []
        for queued in batch:
            await time_slice.yield_if_due()
            if queued.pod.uid not in self.queue:
                continue  # the pod left the queue meanwhile
            started = self._clock.monotonic()
            try:
                attempt = Attempt(NAME, queued.pod.uid, queued.pod.revision)
                decision, preemption = WATCHDOG.call(attempt, self._schedule, queued.pod)
            except SetAsideError as error:
                self._recorder.record(
                    _reference(queued.pod), "Warning", SET_ASIDE, str(error), cause=queued.pod.revision
                )
                self.nodes.remove(queued.pod.uid)
                self._forget(queued.pod.uid)
                continue
            except Exception as error:
                log.exception("cannot schedule pod %s", queued.pod.key)
                message = f"internal scheduler error, will retry: {error!r}"
                self._recorder.record(
                    _reference(queued.pod), "Warning", "FailedScheduling", message, cause=queued.pod.revision
                )
                self.nodes.remove(queued.pod.uid)
                self.queue.failed(queued)
                continue
            DECISION.observe(self._clock.monotonic() - started)
            decided.append((queued, decision))
            if queued.pod.claims:
                self._note_volume_wait(queued.pod, decision)
            if preemption is not None and preemption.victims:
                preemptions.append((queued.pod, preemption))
            if not decision.node:
                self.queue.refused(queued, decision.plugins)
                await asyncio.sleep(0)  # searching for victims takes milliseconds, so let other tasks run
        while self._displaced:
            self.queue.wake(self._displaced.pop())
        try:
            await self._write_decisions(decided)
            for pod, preemption in preemptions:
                if pod.uid in self._nominated:  # skip the eviction if the pod was deleted meanwhile
                    await self._evict_victims(pod, preemption)
        except Exception:
            log.exception("cannot write %d scheduling decisions: retrying", len(decided))
            for queued, _ in decided:
                self.queue.failed(queued)
        return True

    def _schedule(self, pod: PodInfo) -> tuple[Decision, Preemption | None]:
        """Find a node for a pod, by preemption if necessary, and reserve it."""
        profile, filter_cache = self._profile, self._filter_cache
        _, nominated_node = self._nominated.pop(pod.uid, (pod, ""))
        self._displaced.discard(pod.uid)
        reservation = None
        if self._awaiting_volumes.pop(pod.uid, None) is not None:
            reservation = self.nodes.pods.get(pod.uid)
            self.nodes.remove(pod.uid)  # release the reservation that it held during provisioning
        decision, preemption = place_or_preempt(
            self.nodes, pod, profile, filter_cache, self._nominated.values(), self._violating_budgets, nominated_node
        )
        if not decision.node and reservation is not None and self._can_keep_reservation(pod, reservation[0]):
            decision, preemption = Decision(pod, self.nodes.names[reservation[0]], self.nodes.count), None
        if decision.node:
            self.nodes.place(pod, decision.node)
        if preemption is not None:
            self._nominated[pod.uid] = (pod, preemption.node)
            for victim in preemption.victims:  # mark them as terminating before the watch reports it
                self.nodes.place(replace(victim, deleting=True, revision=0), preemption.node)
        node = preemption.node if preemption is not None else decision.node
        if node and node != nominated_node:
            self._retry_displaced(pod, node)
        return decision, preemption

    def _retry_displaced(self, pod: PodInfo, node: str) -> None:
        """Retry the less important pods that wait for a node, because `pod` may have taken their place."""
        for other, nominated_node in self._nominated.values():
            if nominated_node == node and other.priority < pod.priority:
                self._displaced.add(other.uid)

    def _can_keep_reservation(self, pod: PodInfo, row: int) -> bool:
        """Whether a pod can keep the node for which its volumes were bound.

        A static volume's zone labels and its driver's limit apply only once it is bound. They must not leave the pod
        without a node, because Kubernetes would have bound the pod together with the volume.
        """
        others = tuple(
            rule for rule in self._profile.filters if rule not in (node_volume_limits.FILTER, volume_zone.FILTER)
        )
        feasible, _ = passing(self.nodes, pod, Profile(filters=others), self._filter_cache)
        return bool(feasible[row])

    def _violating_budgets(self, pods: Iterable[PodInfo]) -> frozenset[str]:
        return violating_budgets(pods, self._budget_cache.list)

    async def _write_decisions(self, decided: Sequence[tuple[QueuedPod, Decision]]) -> None:
        writes: list[tuple[QueuedPod, Decision, Any]] = []
        waiting = [
            (queued, decision)
            for queued, decision in decided
            if decision.node and queued.pod.uid in self._awaiting_volumes
        ]
        if waiting:
            uids = {queued.pod.uid for queued, _ in waiting}
            decided = [(queued, decision) for queued, decision in decided if queued.pod.uid not in uids]
            await self._select_node_for_claims(waiting)
        for queued, decision in decided:
            ATTEMPTS.labels(queued.pod.scheduler, "scheduled" if decision.node else "unschedulable").inc()
            if decision.node:
                writes.append((queued, decision, self._binding(queued.pod, decision.node)))
            else:
                request = self._report_unschedulable(queued.pod, decision)
                if request is not None:
                    writes.append((queued, decision, request))
        if not writes:
            return
        try:
            results = await self._client.batch([request for _, _, request in writes])
        except ApiError as error:
            log.info("a batch of %d bindings failed: %s", len(writes), error)
            for queued, decision, _ in writes:
                self._on_write_failed(queued, decision, error)
            return
        now = self._clock.monotonic()
        for (queued, decision, _), result in zip(writes, results, strict=True):
            if result.error is not None:
                self._on_write_failed(queued, decision, result.error)
            elif decision.node:
                self.queue.remove(queued.pod.uid)
                LATENCY.observe(now - queued.since)
                message = f"Successfully assigned {queued.pod.key} to {decision.node}"
                self._recorder.record(_reference(queued.pod), "Normal", "Scheduled", message, cause=queued.pod.revision)

    def _note_volume_wait(self, pod: PodInfo, decision: Decision) -> None:
        """Record a pod whose claims are not ready, or still need volumes on the chosen node."""
        waits = any(self.nodes.volumes.unbound(pod)) if decision.node else volume_binding.NAME in decision.plugins
        if waits:
            self._awaiting_volumes[pod.uid] = pod

    async def _select_node_for_claims(self, waiting: Sequence[tuple[QueuedPod, Decision]]) -> None:
        """Annotate the claims of placed pods with the chosen node, so that they get their volumes there."""
        requests: list[tuple[QueuedPod, Any]] = []
        for queued, decision in waiting:
            self.queue.refused(queued, frozenset((volume_binding.NAME,)))
            annotation = {"metadata": {"annotations": {SELECTED_NODE: decision.node}}}
            for claim in self.nodes.volumes.unbound(queued.pod):
                if claim.metadata.annotations.get(SELECTED_NODE) != decision.node:
                    request = self._client.patch_request(
                        PersistentVolumeClaim, claim.name, annotation, claim.namespace, cause=queued.pod.revision
                    )
                    requests.append((queued, request))
        if not requests:
            return
        try:
            errors = [result.error for result in await self._client.batch([request for _, request in requests])]
        except ApiError as error:
            errors = [error] * len(requests)
        for (queued, _), failure in zip(requests, errors, strict=True):
            if failure is not None and self._awaiting_volumes.pop(queued.pod.uid, None) is not None:
                log.info("cannot set the selected node on the claims of %s: %s", queued.pod.key, failure)
                self.nodes.remove(queued.pod.uid)
                self.queue.failed(queued)

    async def _evict_victims(self, pod: PodInfo, preemption: Preemption) -> None:
        """Give each victim the DisruptionTarget condition, and then delete it."""
        condition = Condition(
            type="DisruptionTarget",
            status="True",
            reason="PreemptionByScheduler",
            message=f"{pod.scheduler}: preempting to accommodate a higher priority pod",
            last_transition_time=rfc3339(self._clock.now()),
        )
        status_patch = {"status": {"conditions": [condition.to_dict()]}}
        patches = [
            self._client.patch_request(
                "v1/Pod",
                victim.name,
                {"metadata": {"uid": victim.uid}, **status_patch},
                victim.namespace,
                format="strategic",
                subresource="status",
                cause=pod.revision,
            )
            for victim in preemption.victims
        ]
        deletions = [
            self._client.delete_request("v1/Pod", victim.name, victim.namespace, uid=victim.uid, cause=pod.revision)
            for victim in preemption.victims
        ]
        try:
            await self._client.batch(patches)
            errors = [result.error for result in await self._client.batch(deletions)]
        except ApiError as error:
            errors = [error] * len(deletions)
        for victim, failure in zip(preemption.victims, errors, strict=True):
            if failure is None:
                VICTIMS.inc()
                message = f"Preempted by pod {pod.uid} on node {preemption.node}"
                self._recorder.record(_reference(victim), "Normal", "Preempted", message, cause=pod.revision)
                continue
            log.info("cannot preempt %s for %s: %s", victim.key, pod.key, failure)
            if victim.uid in self.nodes.pods:
                self.nodes.place(victim, preemption.node)
        if any(errors):
            self._requeue(ClusterEvent.POD_REMOVED)  # retry the preempting pod

    def _binding(self, pod: PodInfo, node: str) -> pb.CreateRequest:
        document = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        return self._client.create_request(
            document, pod.namespace, subresource="binding", name=pod.name, cause=pod.revision
        )

    def _on_write_failed(self, queued: QueuedPod, decision: Decision, error: ApiError) -> None:
        """Undo an assumed binding and retry, unless the cache shows that the pod was bound or deleted meanwhile."""
        if not decision.node:
            return  # only the condition's write failed, and the event has the same message
        ATTEMPTS.labels(queued.pod.scheduler, "error").inc()
        log.info("binding %s to %s was rejected: %s", queued.pod.key, decision.node, error)
        current = self._pod_cache.get(queued.pod.namespace, queued.pod.name)
        if current is None or current.uid != queued.pod.uid or current.spec.node_name:
            if current is None or current.uid != queued.pod.uid:
                self.nodes.remove(queued.pod.uid)
            self.queue.remove(queued.pod.uid)
            return
        message = f"Binding rejected: {error.message}"
        self._recorder.record(_reference(queued.pod), "Warning", "FailedScheduling", message, cause=queued.pod.revision)
        self.nodes.remove(queued.pod.uid)
        self.queue.failed(queued)
        self._requeue(ClusterEvent.POD_REMOVED)
        self._wake.set()

    def _report_unschedulable(self, pod: PodInfo, decision: Decision) -> pb.PatchRequest | None:
        """Record a FailedScheduling event. Return a status patch if the condition or the nominated node changed."""
        for refused in decision.refused or (RefusalCount("", NO_NODES, 0, kind=NO_NODES),):
            REFUSALS.labels(refused.plugin, refused.kind).inc()
        message = explain(decision)[:MESSAGE_MAX]
        _, nominated_node = self._nominated.get(pod.uid, (pod, ""))
        if nominated_node:
            message = f"{message} Waiting for preempted pods to terminate on {nominated_node}."
        self._recorder.record(_reference(pod), "Warning", "FailedScheduling", message, cause=pod.revision)
        current = self._pod_cache.get(pod.namespace, pod.name)
        existing = current.condition("PodScheduled") if current is not None else None
        reported_node = current.status.nominated_node_name if current is not None else ""
        if existing is not None and (existing.status, existing.message, reported_node) == (
            "False",
            message,
            nominated_node,
        ):
            return None
        since = existing.last_transition_time if existing is not None and existing.status == "False" else ""
        condition = Condition(
            type="PodScheduled",
            status="False",
            reason="Unschedulable",
            message=message,
            last_transition_time=since or rfc3339(self._clock.now()),
            observed_generation=current.metadata.generation if current is not None else 0,
        )
        return self._client.patch_request(
            "v1/Pod",
            pod.name,
            {
                "metadata": {"uid": pod.uid},
                "status": {"conditions": [condition.to_dict()], "nominatedNodeName": nominated_node or None},
            },
            pod.namespace,
            format="strategic",
            subresource="status",
            cause=pod.revision,
        )


def _reference(pod: PodInfo) -> ObjectReference:
    return ObjectReference(
        api_version="v1",
        kind="Pod",
        namespace=pod.namespace,
        name=pod.name,
        uid=pod.uid,
        resource_version=str(pod.revision),
    )


def _same_labels(old: Pod, new: Pod) -> bool:
    return old.metadata.labels == new.metadata.labels


def _affects_scheduling(old: Pod, new: Pod) -> bool:
    return old.spec != new.spec or old.leaving != new.leaving or not _same_labels(old, new)


def _is_only_bound(old: Pod, new: Pod) -> bool:
    """Whether a pod differs from its previous state only in its node."""
    return not _affects_scheduling(replace(old, spec=replace(old.spec, node_name=new.spec.node_name)), new)


def _node_event(old: Node | None, new: Node) -> ClusterEvent:
    """Return the scheduling events that a node update causes. Most status updates cause none."""
    if old is None:
        return ClusterEvent.NODE_ADDED
    change = ClusterEvent(0)
    if old.metadata.labels != new.metadata.labels:
        change |= ClusterEvent.NODE_LABELS
    if old.spec.taints != new.spec.taints or old.spec.unschedulable != new.spec.unschedulable:
        change |= ClusterEvent.NODE_TAINTS
    if old.status.allocatable != new.status.allocatable:
        change |= ClusterEvent.NODE_ALLOCATABLE
    if old.status.declared_features != new.status.declared_features:
        change |= ClusterEvent.VOLUMES
    return change
