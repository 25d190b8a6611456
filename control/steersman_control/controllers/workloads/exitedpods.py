"""Records on a ReplicaSet or Job which of its pods' containers have exited for good. See `steersman_common.pods.exits`.

An exit counts only if it is seen while nothing is removing the pod, so a container that a drain stops is replaced.
A ReplicaSet forgets the exits for which it has no replica left, so scaling it to zero and back runs all pods again.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Final

from steersman._reconciliation.intents import NOTHING, Failure, Patch, Result
from steersman_common.pods import exits
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, valid_options_of
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.controllers.framework.dependents import controller_uid
from steersman_control.views.kinds import Deployment, Job, Pod, ReplicaSet

NAME: Final = "exited-pod-controller"

Key = tuple[str, str, str]  # kind, namespace and name


@dataclass(frozen=True, slots=True)
class View:
    """A ReplicaSet or Job, its pods, and whether its workload asks for a record."""

    owner: ReplicaSet | Job
    pods: tuple[Pod, ...] = ()
    is_kept: bool = True


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Bring the record up to date."""
    owner = view.owner
    before = exits.recorded(owner.metadata.annotations)
    if not view.is_kept:
        after = {}
    elif isinstance(owner, Job):
        after = before | _job_exits(view.pods)
    else:
        after = _replica_exits(before, view.pods, owner.spec.replicas)
    if after == before or owner.deleting:
        return NOTHING
    reason = f"pods whose containers stay exited: {', '.join(sorted(after)) or 'none'}"
    return Result((Patch.of(owner, exits.patch(after), if_unchanged=True),), None, (reason,))


def _job_exits(pods: tuple[Pod, ...]) -> dict[str, int]:
    codes = {}
    for pod in pods:
        if not pod.finished or pod.deleting:
            continue
        for status in pod.status.container_statuses[:1]:
            if status.state.terminated is not None:
                codes[pod.name] = status.state.terminated.exit_code
    return codes


def _replica_exits(before: dict[str, int], pods: tuple[Pod, ...], replicas: int) -> dict[str, int]:
    active = {pod.name: pod for pod in pods if pod.active}
    gone = sorted(before.keys() - active.keys())
    vacancies = max(0, replicas - len(active))
    codes = {name: before[name] for name in gone[:vacancies]}
    for name, pod in active.items():
        disruption = pod.condition("DisruptionTarget")
        is_disrupted = disruption is not None and disruption.status == "True"
        code = before.get(name) if is_disrupted else _final_exit_code(pod)
        if code is not None:
            codes[name] = code
    return codes


def _final_exit_code(pod: Pod) -> int | None:
    """Return the exit code of a pod's only container, if Docker's restart policy leaves it exited."""
    if len(pod.status.container_statuses) != 1:
        return None
    (status,) = pod.status.container_statuses
    ended = status.state.terminated
    if ended is None or valid_options_of(pod).restarts(ended.exit_code, ended.reason, status.restart_count):
        return None
    return ended.exit_code


class ExitedPodController(Controller[Key, View]):
    """Reconciles a ReplicaSet or Job when it, its Deployment, or one of its pods with container options changes."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._pods = context.cache(Pod, owner=controller_uid)
        self._sets = context.cache(ReplicaSet, owner=controller_uid)
        self._deployments = context.cache(Deployment)
        self._jobs = context.cache(Job)

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            if pod is None or CONTAINER_OPTIONS not in pod.metadata.annotations:
                return
            if (owner := pod.metadata.controller) is not None and owner.kind in (ReplicaSet.KIND, Job.KIND):
                enqueue((owner.kind, pod.namespace, owner.name), self._pods.change_revision)

        def set_changed(_old: ReplicaSet | None, new: ReplicaSet | None) -> None:
            # A ReplicaSet has a copy of its Deployment's annotations.
            if new is not None and new.metadata.annotations.keys() & {exits.KEEP_EXITED, exits.EXITED}:
                enqueue((new.KIND, new.namespace, new.name), new.metadata.revision)

        def deployment_changed(old: Deployment | None, new: Deployment | None) -> None:
            was_kept = old is not None and exits.is_kept(old.metadata.annotations)
            if new is not None and exits.is_kept(new.metadata.annotations) != was_kept:
                for rs in self._sets.by_index("owner", new.uid):
                    enqueue((rs.KIND, rs.namespace, rs.name), new.metadata.revision)

        self._pods.subscribe(pod_changed)
        self._sets.subscribe(set_changed)
        self._deployments.subscribe(deployment_changed)

    async def observe(self, key: Key, failure: Failure | None) -> View | None:  # noqa: ARG002
        kind, namespace, name = key
        owner = self._jobs.get(namespace, name) if kind == Job.KIND else self._sets.get(namespace, name)
        if owner is None:
            return None
        workload = owner if isinstance(owner, Job) else self._deployment_of(owner)
        if workload is None:
            return None
        if not exits.is_kept(workload.metadata.annotations):
            return View(owner, is_kept=False)
        return View(owner, tuple(self._pods.by_index("owner", owner.uid)))

    def _deployment_of(self, rs: ReplicaSet) -> Deployment | None:
        owner = rs.metadata.controller
        if owner is None or owner.kind != Deployment.KIND:
            return None
        return self._deployments.get(rs.namespace, owner.name)
