"""The Deployment controller, which keeps one ReplicaSet per pod template and moves replicas to the newest.

As in Kubernetes, each reconciliation takes the first of these actions that applies:
- If the Deployment is being deleted, only update its status.
- If it is paused or `replicas` has changed, scale its ReplicaSets without advancing the rollout.
- Otherwise, take one step of its strategy.

Each step is computed from the ReplicaSets' statuses, and each write of a step is safe even if the others fail. The next
status change triggers the next step.

A RollingUpdate keeps two invariants for any order of events. The ReplicaSets never request more than replicas +
maxSurge pods in total. A ReplicaSet is scaled down only if at least replicas - maxUnavailable pods stay available.

A rollout that misses its deadline is rolled back if the Deployment opts in (see `rollback`). `rollout undo` needs no
support here: the client patches the template, and the ReplicaSet with that template gets the next revision.

The rules come from k8s.io/kubernetes/pkg/controller/deployment.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    WARNING,
    Create,
    Delete,
    Failure,
    Patch,
    Plan,
    RecordEvent,
    Result,
)
from steersman.selectors import from_label_selector
from steersman_common.wellknown import DEPLOYMENT_REVISION, POD_TEMPLATE_HASH
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents
from steersman_control.controllers.framework.ownerreferences import claim, controller_reference
from steersman_control.controllers.workloads import rollback, rollout, waits
from steersman_control.controllers.workloads.deployment_status import StatusDraft, complete, write_status
from steersman_control.views.kinds import Deployment, Pod, ReplicaSet

NAME = "deployment-controller"


@dataclass(frozen=True, slots=True)
class View:
    """A Deployment and its ReplicaSets.

    Attributes:
        deployment: The desired state.
        replica_sets: The ReplicaSets that it controls, and the matching ones in its namespace that have no controller.
        occupant: The ReplicaSet, if any, that already has the name for the current template's ReplicaSet.
        old_pods: For the Recreate strategy, the number of unfinished pods by ReplicaSet UID.
        failure: The reason why a write of the previous reconciliation failed.
    """

    deployment: Deployment
    replica_sets: tuple[ReplicaSet, ...]
    occupant: ReplicaSet | None = None
    old_pods: dict[str, int] = field(default_factory=dict)
    failure: Failure | None = None


@dataclass(slots=True)
class _Round:
    """The working state of one reconciliation. The steps update `sizes`, the target size of each ReplicaSet by name."""

    deployment: Deployment
    new: ReplicaSet | None
    old: list[ReplicaSet]
    plan: Plan
    draft: StatusDraft
    sizes: dict[str, int]
    wait: waits.Wait | None = None

    @property
    def total(self) -> int:
        return sum(self.sizes.values())


def reconcile(view: View, now: dt.datetime) -> Result:
    """Take one step of the rollout, and update the Deployment's status."""
    return decide(view, now).result


def decide(view: View, now: dt.datetime) -> waits.Decision:
    """Reconcile, and also return what the rollout waits for."""
    plan = Plan()
    deployment = view.deployment
    selector = from_label_selector(deployment.spec.selector)
    if not selector:
        message = "This deployment is selecting all pods. A non-empty selector is required."
        plan.add(RecordEvent(reference(deployment), WARNING, "SelectingAll", message))
        return waits.Decision(plan.result())
    replica_sets = rollout.oldest_first(claim(deployment, selector, view.replica_sets, plan))
    new = rollout.newest(deployment, replica_sets)
    old = [rs for rs in replica_sets if rs is not new]
    draft = StatusDraft(view.failure)
    current = _Round(deployment, new, old, plan, draft, {rs.name: rs.spec.replicas for rs in replica_sets})
    if deployment.deleting:
        write_status(deployment, new, old, draft, now, plan)
        return waits.Decision(plan.result())
    if (earlier := rollback.target(deployment, new, old)) is not None and new is not None:
        rollback.roll_back(deployment, new, earlier, plan)
    elif deployment.spec.paused or _replicas_changed(current):
        _sync_new_replica_set(current)
        _scale(current)
    elif deployment.spec.strategy.type == "Recreate":
        _recreate(current, view)
    else:
        _rolling_update(current, view)
    _write_sizes(current)
    if deployment.spec.paused or _is_rolled_out(deployment):
        _delete_old_revisions(current)
    write_status(deployment, new, old, draft, now, plan)
    return waits.Decision(plan.result(), current.wait)


def _replicas_changed(current: _Round) -> bool:
    """Return whether `replicas` has changed since the ReplicaSets were last scaled."""
    desired = current.deployment.spec.replicas
    for rs in (current.new, *current.old):
        if rs is not None and rs.spec.replicas > 0:
            sized_for = rollout.annotated(rs, rollout.DESIRED)
            if sized_for is not None and sized_for != desired:
                return True
    return False


# --- strategies ---


def _rolling_update(current: _Round, view: View) -> None:
    """RollingUpdate: scale the new ReplicaSet up within maxSurge, and the old ones down within maxUnavailable."""
    deployment = current.deployment
    new = _ensure_new_replica_set(current, view)
    if new is not None:
        current.sizes[new.name] = rollout.new_replicas(deployment, current.sizes[new.name], current.total)
    if sum(rs.spec.replicas for rs in current.old) == 0:
        return
    new_size = current.sizes[new.name] if new is not None else 0
    new_available = rollout.available(new, new_size) if new is not None else 0
    minimum = deployment.spec.replicas - rollout.limits(deployment)[1]
    removable = current.total - minimum - (new_size - new_available)
    if removable <= 0:
        current.wait = _wait_for_new_pods(deployment, new)
        return
    removed = 0
    for rs in current.old:  # remove unavailable pods first, because they serve no traffic
        unhealthy = max(rs.spec.replicas - rollout.available(rs), 0)
        reduction = min(removable - removed, unhealthy)
        current.sizes[rs.name] -= reduction
        removed += reduction
    spare_available = sum(rollout.available(rs, current.sizes[rs.name]) for rs in current.old) + new_available - minimum
    for rs in current.old:
        reduction = min(current.sizes[rs.name], max(spare_available, 0))
        current.sizes[rs.name] -= reduction
        spare_available -= reduction


def _wait_for_new_pods(deployment: Deployment, new: ReplicaSet | None) -> waits.Wait:
    if (
        new is not None
        and new.status.ready_replicas > new.status.available_replicas
        and deployment.spec.min_ready_seconds
    ):
        return waits.min_ready(deployment.spec.min_ready_seconds)
    unavailable = rollout.limits(deployment)[1]
    reason = f"another old pod stops only when a new pod is available, because at most {unavailable} may be unavailable"
    return waits.Wait(reason, "strategy.rollingUpdate")


def _recreate(current: _Round, view: View) -> None:
    """Recreate: start the pods of the new template only after all old pods have terminated."""
    if any(rs.spec.replicas for rs in current.old):
        for rs in current.old:
            current.sizes[rs.name] = 0
        _sync_new_replica_set(current)
        return
    waiting = sum(count for uid, count in view.old_pods.items() if current.new is None or uid != current.new.uid)
    if waiting:
        current.wait = waits.Wait(
            "the strategy Recreate starts no new pod before all old pods are gone", "strategy.type"
        )
        current.plan.reasons.append(f"wait for {waiting} old pods to terminate")
        _sync_new_replica_set(current)
        return
    new = _ensure_new_replica_set(current, view)
    if new is not None:
        current.sizes[new.name] = current.deployment.spec.replicas


def _scale(current: _Round) -> None:
    """Apply a change of `replicas` without advancing the rollout. Active ReplicaSets share it in proportion."""
    desired = current.deployment.spec.replicas
    replica_sets = [rs for rs in (*current.old, current.new) if rs is not None]
    active = [rs for rs in replica_sets if rs.spec.replicas > 0]
    if len(active) <= 1:
        sole_set = active[0] if active else current.new or (replica_sets[-1] if replica_sets else None)
        if sole_set is not None:
            current.sizes[sole_set.name] = desired
        return
    new = current.new
    if new is not None and _is_saturated(current.deployment, new):
        for rs in current.old:
            current.sizes[rs.name] = 0
        return
    if current.deployment.spec.strategy.type == "RollingUpdate":
        current.sizes.update(rollout.proportions(current.deployment, active))


def _is_saturated(deployment: Deployment, new: ReplicaSet) -> bool:
    desired = deployment.spec.replicas
    return (
        new.spec.replicas == desired
        and rollout.annotated(new, rollout.DESIRED) == desired
        and new.status.available_replicas == desired
    )


# --- the new ReplicaSet ---


def _ensure_new_replica_set(current: _Round, view: View) -> ReplicaSet | None:
    """Return the ReplicaSet of the current template.

    If it does not exist, plan its creation and return None. If its name is taken, increment collisionCount instead,
    which gives the next attempt another name.
    """
    deployment = current.deployment
    if current.new is not None:
        _sync_new_replica_set(current)
        return current.new
    name, template_hash = rollout.child_name(deployment)
    if view.occupant is not None:
        current.draft.collision_count = (deployment.status.collision_count or 0) + 1
        current.plan.reasons.append(f"the name {name} is used by another ReplicaSet: increment collisionCount")
        return None
    size = rollout.new_replicas(deployment, 0, current.total)
    revision = _next_revision(current)
    document = _replica_set_document(deployment, name, template_hash, size, revision)
    message = f"Scaled up replica set {name} from 0 to {size}"
    current.plan.add(
        Create(
            document,
            deployment.namespace,
            done=RecordEvent(reference(deployment), NORMAL, "ScalingReplicaSet", message) if size else None,
            failed=RecordEvent(
                reference(deployment), WARNING, "ReplicaSetCreateError", f'Failed to create new replica set "{name}": '
            ),
        ),
        f"create ReplicaSet {name} with {size} pods: no ReplicaSet has the current template",
    )
    current.draft.created = name
    _write_revision(deployment, revision, current.plan)
    return None


def _next_revision(current: _Round) -> int:
    return max((rollout.revision(rs.metadata.annotations) for rs in current.old), default=0) + 1


def _replica_set_document(
    deployment: Deployment, name: str, template_hash: str, size: int, revision: int
) -> dict[str, Any]:
    template = msgspec.json.decode(deployment.spec.template)
    meta = template.get("metadata") or {}
    labels = {**(meta.get("labels") or {}), POD_TEMPLATE_HASH: template_hash}
    selector = deployment.spec.selector.to_dict()
    selector["matchLabels"] = {**selector.get("matchLabels", {}), POD_TEMPLATE_HASH: template_hash}
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": name,
            "namespace": deployment.namespace,
            "labels": labels,
            "annotations": {
                **_inherited_annotations(deployment),
                DEPLOYMENT_REVISION: str(revision),
                rollout.DESIRED: str(deployment.spec.replicas),
                rollout.MAXIMUM: str(rollout.maximum(deployment)),
            },
            "ownerReferences": [controller_reference(deployment)],
        },
        "spec": {
            "replicas": size,
            "minReadySeconds": deployment.spec.min_ready_seconds,
            "selector": selector,
            "template": {**template, "metadata": {**meta, "labels": labels}},
        },
    }


def _inherited_annotations(deployment: Deployment) -> dict[str, str]:
    """Return the annotations that a ReplicaSet inherits, such as kubernetes.io/change-cause."""
    return {key: value for key, value in deployment.metadata.annotations.items() if key not in rollout.NOT_COPIED}


def _sync_new_replica_set(current: _Round) -> None:
    """Update the new ReplicaSet's revision, inherited annotations and minReadySeconds."""
    new, deployment = current.new, current.deployment
    if new is None:
        return
    existing_annotations = new.metadata.annotations
    annotations = {
        key: value
        for key, value in _inherited_annotations(deployment).items()
        if existing_annotations.get(key) != value
    }
    revision = rollout.revision(existing_annotations)
    highest_old = _next_revision(current) - 1
    if revision <= highest_old:
        if revision:
            history = existing_annotations.get(rollout.REVISION_HISTORY, "")
            annotations[rollout.REVISION_HISTORY] = rollout.with_revision(history, revision)
        revision = highest_old + 1
        annotations[DEPLOYMENT_REVISION] = str(revision)
    patch: dict[str, Any] = {}
    if annotations:
        patch["metadata"] = {"annotations": annotations}
    if new.spec.min_ready_seconds != deployment.spec.min_ready_seconds:
        patch["spec"] = {"minReadySeconds": deployment.spec.min_ready_seconds}
    if patch:
        current.plan.add(Patch.of(new, patch))
    current.draft.existing = new.name
    _write_revision(deployment, revision, current.plan)


def _write_revision(deployment: Deployment, revision: int, plan: Plan) -> None:
    if rollout.revision(deployment.metadata.annotations) != revision:
        patch = {"metadata": {"annotations": {DEPLOYMENT_REVISION: str(revision)}}}
        # Patch through the status subresource, so that the Deployment's generation does not change.
        plan.add(Patch.of(deployment, patch, subresource="status"))


# --- writing ---


def _write_sizes(current: _Round) -> None:
    """Scale the ReplicaSets to their target sizes, and annotate them with the Deployment's replica counts."""
    deployment = current.deployment
    desired, maximum = str(deployment.spec.replicas), str(rollout.maximum(deployment))
    for rs in (*current.old, current.new):
        if rs is None:
            continue
        size = current.sizes[rs.name]
        existing_annotations = rs.metadata.annotations
        annotations_current = (
            existing_annotations.get(rollout.DESIRED) == desired
            and existing_annotations.get(rollout.MAXIMUM) == maximum
        )
        if size == rs.spec.replicas and (annotations_current or size == 0):
            continue
        patch: dict[str, Any] = {
            "metadata": {"annotations": {rollout.DESIRED: desired, rollout.MAXIMUM: maximum}},
        }
        scaled_event = None
        reason = ""
        if size != rs.spec.replicas:
            patch["spec"] = {"replicas": size}
            direction = "up" if size > rs.spec.replicas else "down"
            reason = f"Scaled {direction} replica set {rs.name} from {rs.spec.replicas} to {size}"
            scaled_event = RecordEvent(reference(deployment), NORMAL, "ScalingReplicaSet", reason)
        current.plan.add(Patch.of(rs, patch, done=scaled_event), reason)


def _is_rolled_out(deployment: Deployment) -> bool:
    status = deployment.status
    return complete(deployment, status) and status.observed_generation >= deployment.metadata.generation


def _delete_old_revisions(current: _Round) -> None:
    """Delete the oldest ReplicaSets that exceed revisionHistoryLimit, unless they have or are getting pods."""
    deployment = current.deployment
    old = [rs for rs in current.old if not rs.deleting]
    old.sort(key=lambda rs: rollout.revision(rs.metadata.annotations))
    for rs in old[: max(len(old) - deployment.spec.revision_history_limit, 0)]:
        if rs.status.replicas or rs.spec.replicas or current.sizes[rs.name]:
            continue
        if rs.status.observed_generation < rs.metadata.generation:
            continue
        current.plan.add(
            Delete.of(rs, propagation="Background"),
            f"delete ReplicaSet {rs.name}: revisionHistoryLimit is {deployment.spec.revision_history_limit}",
        )


def still_running(pods: Sequence[Pod]) -> int:
    """Count the pods that have not finished, including terminating pods."""
    return sum(1 for pod in pods if not pod.finished)


class DeploymentController(Controller[NamespacedName, View]):
    """Reconciles a Deployment when it or one of its ReplicaSets changes. For Recreate, also when a pod ends."""

    name = NAME
    subject = "Deployment"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._deployments = context.cache(Deployment)
        self._sets = Dependents(context, ReplicaSet, self._deployments)
        self._pods = Dependents(context, Pod, self._sets.cache)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._deployments, enqueue)
        self._sets.watch(enqueue)
        self._pods.cache.subscribe(partial(self._pod_gone, enqueue))

    def _pod_gone(self, enqueue: Enqueue, old: Pod | None, new: Pod | None) -> None:
        """Enqueue the pod's Deployment if it uses Recreate, which waits for the last old pod to end."""
        if old is None or (new is not None and not new.finished):
            return
        owner = old.metadata.controller
        rs = self._sets.cache.get(old.namespace, owner.name) if owner is not None else None
        parent = rs.metadata.controller if rs is not None else None
        if parent is None or parent.kind != "Deployment":
            return
        deployment = self._deployments.get(old.namespace, parent.name)
        if deployment is not None and deployment.spec.strategy.type == "Recreate":
            enqueue((old.namespace, parent.name), self._pods.cache.change_revision)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        deployment = self._deployments.get(*key)
        if deployment is None:
            return None
        replica_sets = self._sets.of(deployment)
        old_pods = {}
        if deployment.spec.strategy.type == "Recreate":
            old_pods = {rs.uid: still_running(self._pods.controlled_by(rs.uid)) for rs in replica_sets}
        occupant = self._sets.cache.get(deployment.namespace, rollout.child_name(deployment)[0])
        return View(deployment, replica_sets, occupant, old_pods, failure)
