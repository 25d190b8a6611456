"""Finishes the deletions of pods that no agent will finish.

The API deletes a pod without a grace period in two writes (`steersman_control.api.writes.deletion`). If the leader fails or the
request is cancelled between them, the pod stays marked, although it has nothing to wait for.

An unscheduled pod that a finalizer keeps gets the phase Failed, because the finalizer's owner may wait for the pod to end.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass

from steersman._reconciliation.intents import NOTHING, Delete, Failure, Result, UpdateStatus
from steersman._wallclock import Alarm, elapsed_s
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.views.kinds import Pod

NAME = "deleted-pod-controller"
WAIT_S = 2.0  # time for the request to remove the pod itself; timestamps have whole seconds
UNSCHEDULED_WAIT_S = 20.0  # the period of Kubernetes' pod garbage collector; most finalizers are gone sooner


@dataclass(frozen=True, slots=True)
class View:
    """The pod that may have been left behind."""

    pod: Pod
    steady_s: float = 0.0  # the age to assume if it was deleted in the future


def _awaits_removal(pod: Pod) -> bool:
    return pod.deleting and not pod.metadata.deletion_grace_period_seconds and not pod.metadata.finalizers


def _awaits_failure(pod: Pod) -> bool:
    return pod.deleting and bool(pod.metadata.finalizers) and not pod.spec.node_name and not pod.finished


def reconcile(view: View, now: dt.datetime) -> Result:
    """Remove a deleted pod that has neither a grace period nor finalizers, or fail one that has no node."""
    pod = view.pod
    is_removable = _awaits_removal(pod)
    if not is_removable and not _awaits_failure(pod):
        return NOTHING
    wait_s = WAIT_S if is_removable else UNSCHEDULED_WAIT_S
    remaining_s = wait_s - elapsed_s(pod.metadata.deletion_timestamp or "", now, view.steady_s)
    if remaining_s > 0:
        return Result(requeue_after=remaining_s)
    if not is_removable:
        reason = f"fail pod {pod.name}: it was deleted before it had a node"
        return Result((UpdateStatus.of(pod, {"phase": "Failed"}),), None, (reason,))
    reason = f"remove pod {pod.name}: its deletion was interrupted"
    return Result((Delete(Pod, pod.name, pod.namespace, pod.uid, grace=0),), None, (reason,))


class DeletedPodController(Controller[NamespacedName, View]):
    """Reconciles a pod when it is marked for immediate removal, or deleted without a node."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._pods = context.cache(Pod)
        self._alarm = Alarm(context.clock)

    def watch(self, enqueue: Enqueue) -> None:
        def changed(_old: Pod | None, new: Pod | None) -> None:
            if new is not None and (_awaits_removal(new) or _awaits_failure(new)):
                enqueue((new.namespace, new.name), new.metadata.revision)

        self._pods.subscribe(changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        pod = self._pods.get(*key)
        return View(pod, self._alarm.steady_s()) if pod is not None else None
