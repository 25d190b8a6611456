"""The wake controller, which finds out why a Service has no pods, and starts its workloads for a waiting request.

It looks only at the Services that `steersman_control.autoscale.waking` follows. It reads no metric, so that neither a
missing nor a slow one delays a request.

A workload counts as stopped only once its autoscaler has seen it at zero. The scale and the autoscaler's status arrive
separately, and a workload that has just been woken must never look stopped, because its waiting requests would fail.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, WARNING, Failure, Patch, Plan, RecordEvent, Result
from steersman.types import KubeObject, Service
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.proxy import ASLEEP, STOPPED
from steersman_common import scaledtozero
from steersman_common.pods import stopping
from steersman_control.autoscale.waking import ServiceState, Waking
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.views.kinds import DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet

Workload = Deployment | StatefulSet | ReplicaSet | ReplicationController | DaemonSet

KINDS: Final = (Deployment, StatefulSet, ReplicaSet, ReplicationController, DaemonSet)
RESCALE: Final = "New size: 1; reason: a request is waiting"


class Sleeper(NamedTuple):
    """An autoscaler's target without replicas, by its kind in the served version and the revision of its scale."""

    autoscaler: HorizontalPodAutoscaler
    kind: str
    revision: str


@dataclass(frozen=True, slots=True)
class Options:
    waking: Waking


def reconcile(view: tuple[Sleeper, ...], now: dt.datetime) -> Result:  # noqa: ARG001
    """Give each target one replica, unless its scale has changed meanwhile."""
    plan = Plan()
    for autoscaler, kind, revision in view:
        event_ref = reference(autoscaler)
        patch = Patch(
            kind,
            autoscaler.spec.scale_target_ref.name,
            {"spec": {"replicas": 1}},
            autoscaler.namespace,
            subresource="scale",
            revision=revision,
            done=RecordEvent(event_ref, NORMAL, "SuccessfulRescale", RESCALE),
            failed=RecordEvent(event_ref, WARNING, "FailedRescale", f"{RESCALE}; error: "),
        )
        plan.add(patch, "0 -> 1: a request is waiting")
    return plan.result()


def state_of(workloads: list[Workload], autoscaler: HorizontalPodAutoscaler | None) -> str:
    """Return the `Route.workload` of an autoscaler's workloads, or of those that have no autoscaler."""
    if any(map(_has_replicas, workloads)):
        return ""
    is_marked = any(stopping.is_workload_stopped(workload.metadata.annotations) for workload in workloads)
    if autoscaler is not None and not is_marked:
        if scaledtozero.may_wake(autoscaler):
            return ASLEEP
        if autoscaler.status.current_replicas != 0:
            return ""
    return "" if any(scaledtozero.is_restarting(workload.metadata) for workload in workloads) else STOPPED


def _has_replicas(workload: Workload) -> bool:
    if stopping.is_workload_stopped(workload.metadata.annotations):
        return False
    return isinstance(workload, DaemonSet) or workload.spec.replicas != 0


def _has_ready_pod(workload: Workload) -> bool:
    return not isinstance(workload, DaemonSet) and workload.status.ready_replicas > 0


def _is_target(workload: Workload, autoscaler: HorizontalPodAutoscaler) -> bool:
    """Return whether an autoscaler scales a workload, or the custom resource that controls it."""
    target = autoscaler.spec.scale_target_ref
    owner = workload.metadata.controller
    if owner is not None and (owner.kind, owner.name) == (target.kind, target.name):
        return True
    return (workload.KIND, workload.name) == (target.kind, target.name)


def _belongs_to_deployment(workload: Workload) -> bool:
    owner = workload.metadata.controller
    return owner is not None and (owner.api_version, owner.kind) == (Deployment.API_VERSION, Deployment.KIND)


_decode_template: Final = msgspec.json.Decoder(KubeObject).decode


def _workload_facts(workload: Workload) -> object:
    metadata = workload.metadata
    return (
        _has_ready_pod(workload),
        _has_replicas(workload),
        metadata.generation,
        metadata.controller,
        scaledtozero.is_restarting(metadata),
    )


def _autoscaler_facts(autoscaler: HorizontalPodAutoscaler) -> object:
    is_at_zero = autoscaler.status.current_replicas == 0
    return autoscaler.spec.scale_target_ref, is_at_zero, scaledtozero.may_wake(autoscaler)


class WakeController(Controller[NamespacedName, tuple[Sleeper, ...]]):
    """Reconciles a followed Service when requests wait for it, or a workload or autoscaler in its namespace changes."""

    name = "wake-controller"
    subject = "Service"
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._informers = context.informers
        self._waking = options.waking
        self._services = context.cache(Service)
        self._autoscalers = context.cache(HorizontalPodAutoscaler)
        self._workloads: list[Any] = [context.cache(kind) for kind in KINDS]

    def watch(self, enqueue: Enqueue) -> None:
        def follow(cache: Any, facts: Any) -> None:
            def changed(old: Any, new: Any) -> None:
                if not self._waking.followed or (old and facts(old)) == (new and facts(new)):
                    return
                for service in self._waking.followed:
                    if service[0] == (new or old).namespace:
                        enqueue(service, cache.change_revision)

            cache.subscribe(changed)

        follow(self._services, lambda service: service.spec.selector)
        follow(self._autoscalers, _autoscaler_facts)
        for cache in self._workloads:
            follow(cache, _workload_facts)
        self._waking.check_service = lambda service: enqueue(service, 0)
        for service in self._waking.followed:
            enqueue(service, 0)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> tuple[Sleeper, ...] | None:  # noqa: ARG002
        """Record a Service's state, and return the targets to wake."""
        if key not in self._waking.followed:
            return None
        workloads = list(self._selected_workloads(key))
        unscaled = list(workloads)
        states: list[str] = []
        autoscalers: set[NamespacedName] = set()
        asleep: list[HorizontalPodAutoscaler] = []
        for autoscaler in self._autoscalers.list(key[0]):
            targets = [workload for workload in workloads if _is_target(workload, autoscaler)]
            if not targets:
                continue
            unscaled = [workload for workload in unscaled if not _is_target(workload, autoscaler)]
            autoscalers.add((autoscaler.namespace, autoscaler.name))
            states.append(state_of(targets, autoscaler))
            if states[-1] == ASLEEP:
                asleep.append(autoscaler)
            if any(map(_has_replicas, targets)) == (autoscaler.status.current_replicas == 0):
                self._waking.check_autoscaler((autoscaler.namespace, autoscaler.name))  # its status is outdated
        if unscaled:
            states.append(state_of(unscaled, None))
        has_ready_pod = any(map(_has_ready_pod, workloads))
        self._waking.set_state(key, ServiceState(scaledtozero.combined(states), frozenset(autoscalers), has_ready_pod))
        if not self._waking.has_waiting_requests(key):
            return ()
        sleepers = [await self._sleeper(autoscaler) for autoscaler in asleep]
        return tuple(sleeper for sleeper in sleepers if sleeper is not None)

    def _selected_workloads(self, key: NamespacedName) -> Iterator[Workload]:
        service = self._services.get(*key)
        if service is None or not service.spec.selector:
            return
        for cache in self._workloads:
            for workload in cache.list(service.namespace):
                if _belongs_to_deployment(workload):
                    continue
                labels = _decode_template(workload.spec.template).metadata.labels
                if service.spec.selector.items() <= labels.items():
                    yield workload

    async def _sleeper(self, autoscaler: HorizontalPodAutoscaler) -> Sleeper | None:
        """Read the target's scale. Return None if it has replicas by now."""
        target = autoscaler.spec.scale_target_ref
        informer = self._informers.find(target.api_version.rpartition("/")[0], target.kind)
        if informer is None:
            return None
        scale = await self._client.get(informer.kind, target.name, autoscaler.namespace, subresource="scale")
        if scale.get("spec", {}).get("replicas", 0) != 0:
            return None
        return Sleeper(autoscaler, informer.kind, scale["metadata"]["resourceVersion"])
