"""StatefulSet: pods with names, host names and volumes that are stable.

With OrderedReady, pod N is created when all before it are available, and deleted when all after it are gone, and either
it or all before it are healthy; with Parallel, nothing waits. In either case there is never a second pod of a name: the
name is free when its pod has ended.

RollingUpdate replaces pods from the highest ordinal down to `partition`, at most `maxUnavailable` at a time. A pod that
is broken by an older template is replaced first: nobody misses it, and a template that never got ready does not
hold up the one that fixes it. (Kubernetes waits for such a pod until somebody deletes it.) Source of the rules:
k8s.io/kubernetes/pkg/controller/statefulset, KEP-961, KEP-1847, KEP-3335.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.framework.dependents import Dependents, selector_of
from control.controllers.framework.ownerreferences import claim
from control.controllers.workloads import revisions
from control.controllers.workloads.pods import BURST, creatable, is_available, template_of
from control.controllers.workloads.rollout import scaled
from control.controllers.workloads.statefulset_pods import (
    POD_NAME,
    claim_names,
    create_claims,
    create_pod,
    delete_pod,
    is_claim_of,
    keep_claims,
    ordinal_of,
    ordinals,
    stateful_pod,
)
from control.views import ControllerRevision, Pod, StatefulSet
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Failure, Patch, Plan, RecordEvent, Result, UpdateStatus
from steersman.types.apps import RollingUpdateStatefulSet, StatefulSetStatus
from steersman.types.storage import PersistentVolumeClaim

NAME: Final = "statefulset-controller"


@dataclass(frozen=True, slots=True)
class View:
    """A StatefulSet with its pods, revisions and claims.

    Attributes:
    stateful_set: what to keep.
    pods, revisions: of its namespace, those that it controls and those without a controller that its selector matches.
    claims: those that have the names of its pods' claims.
    same_name: whatever ControllerRevision has the name that the current template's revision would get.
    failure: why the last round's writes were refused.
    """

    stateful_set: StatefulSet
    pods: tuple[Pod, ...] = ()
    revisions: tuple[ControllerRevision, ...] = ()
    claims: Mapping[str, PersistentVolumeClaim] = field(default_factory=dict)
    same_name: ControllerRevision | None = None
    failure: Failure | None = None


@dataclass(slots=True)
class _Round:
    """What one decision works on: `pods` by ordinal, `available` the ordinals of the available ones."""

    sts: StatefulSet
    history: revisions.History
    pods: dict[int, Pod]
    available: set[int]
    claims: Mapping[str, PersistentVolumeClaim]
    plan: Plan
    burst: int  # pods that may be created in this round
    handing_over: set[int]  # ordinals whose pods get claims of their own now, that are deleted with them
    created: int = 0

    @property
    def ordered(self) -> bool:
        return self.sts.spec.pod_management_policy != "Parallel"

    @property
    def rolling(self) -> RollingUpdateStatefulSet | None:
        """How to replace pods of older templates; None: their owner deletes them."""
        strategy = self.sts.spec.update_strategy
        return (strategy.rolling_update or RollingUpdateStatefulSet()) if strategy.type == "RollingUpdate" else None

    def is_updated(self, pod: Pod) -> bool:
        return pod.metadata.labels.get(revisions.HASH_LABEL) == self.history.name


def reconcile(view: View, now: dt.datetime) -> Result:
    """Bring the pods one step further, and update the status."""
    plan, sts = Plan(), view.stateful_set
    history = revisions.record(sts, view.revisions, view.same_name, plan)
    members = claim(sts, selector_of(sts), (pod for pod in view.pods if ordinal_of(sts, pod.name) is not None), plan)
    pods = {ordinal: pod for pod in members if (ordinal := ordinal_of(sts, pod.name)) is not None}
    ready_for = sts.spec.min_ready_seconds
    available = {n for n, pod in pods.items() if not pod.deleting and is_available(pod, ready_for, now, plan)}
    wanted = ordinals(sts)
    missing = 0 if sts.deleting else len(wanted) - sum(ordinal in wanted for ordinal in pods)
    pending = sum(pod.status.phase == "Pending" for pod in pods.values())
    burst = creatable(sts, missing, pending, view.failure, plan)
    handing_over = keep_claims(sts, pods, view.claims, plan) if not sts.deleting else set()
    state = _Round(sts, history, pods, available, view.claims, plan, burst, handing_over)
    if not sts.deleting:
        filled = _fill(state) or not state.ordered
        _update(state, stable=filled and (_scale_down(state) or not state.ordered))
        in_use = {pod.metadata.labels.get(revisions.HASH_LABEL, "") for pod in pods.values()}
        revisions.clean_up(sts, history, in_use | {sts.status.current_revision}, plan)
    _write_status(state)
    return plan.result()


def _fill(state: _Round) -> bool:
    """Make sure that every ordinal has a pod; returns whether all are available."""
    stable = True
    for ordinal in _to_visit(state):
        pod = state.pods.get(ordinal)
        if pod is None:
            _create(state, ordinal)
        elif pod.finished:
            _replace_finished(state, pod)
        else:
            if pod.status.phase == "Pending":
                create_claims(state.sts, ordinal, state.claims, state.plan)
            _keep_identity(pod, state.plan)
            if ordinal in state.available:
                continue
        stable = False
        if state.ordered:
            state.plan.reasons.append(f"wait for pod {state.sts.name}-{ordinal}")
            break
    return stable


def _to_visit(state: _Round) -> Iterator[int]:
    """The wanted ordinals in order; once no more pods can be created in this round, only those that have a pod."""
    wanted = ordinals(state.sts)
    for ordinal in wanted:
        yield ordinal
        if ordinal not in state.pods and state.created == state.burst:
            yield from sorted(later for later in state.pods if ordinal < later < wanted.stop)
            return


def _create(state: _Round, ordinal: int) -> None:
    sts, plan = state.sts, state.plan
    if state.created == state.burst:
        return  # the next round goes on
    leaving = create_claims(sts, ordinal, state.claims, plan)
    if leaving:
        plan.reasons.append(f"pod {sts.name}-{ordinal} waits for its old claim {leaving} to be deleted")
        return
    template, revision = template_of(sts.spec.template), state.history.name
    if state.rolling is not None and ordinal - sts.spec.ordinals.start < state.rolling.partition:
        kept = state.history.template(sts.status.current_revision)
        if kept is not None:
            template, revision = kept, sts.status.current_revision
    state.created += 1
    plan.add(create_pod(sts, stateful_pod(sts, template, revision, ordinal)), f"create pod {sts.name}-{ordinal}")


def _replace_finished(state: _Round, pod: Pod) -> None:
    """A pod that ended for good makes room for the next one of its name."""
    if not pod.deleting:
        sts = state.sts
        message = f"StatefulSet {sts.key} is recreating {pod.status.phase} Pod {pod.name}"
        state.plan.add(RecordEvent(reference(sts), WARNING, f"Recreating{pod.status.phase}Pod", message))
        state.plan.add(delete_pod(sts, pod), f"replace pod {pod.name}: it has {pod.status.phase.lower()}")


def _keep_identity(pod: Pod, plan: Plan) -> None:
    """Label an adopted pod with its name: Services for single pods select by it."""
    if pod.metadata.labels.get(POD_NAME) != pod.name:
        plan.add(Patch(Pod, pod.name, {"metadata": {"labels": {POD_NAME: pod.name}}}, pod.namespace, uid=pod.uid))


def _scale_down(state: _Round) -> bool:
    """Delete surplus pods, the highest first; returns whether none is left.

    In order, a pod that is not available is waited for as long as one before it is not either: something is wrong with
    more than one then, and taking more away might lose what they share.
    """
    wanted = ordinals(state.sts)
    surplus = sorted((ordinal for ordinal in state.pods if ordinal not in wanted), reverse=True)
    for ordinal in surplus[:1] if state.ordered else surplus[:BURST]:
        pod = state.pods[ordinal]
        # claims that are deleted with a pod get their owner reference before the pod is deleted
        if pod.deleting or ordinal in state.handing_over:
            continue
        if state.ordered and ordinal not in state.available and not state.available.issuperset(surplus[1:]):
            state.plan.reasons.append(f"keep pod {pod.name} until it is available, or all its predecessors are")
            continue
        state.plan.add(delete_pod(state.sts, pod), f"delete pod {pod.name}: {state.sts.spec.replicas} replicas desired")
    return not surplus


def _update(state: _Round, stable: bool) -> None:
    """Replace pods of older templates; while others are waited for (not `stable`), only broken ones."""
    sts, rolling = state.sts, state.rolling
    if rolling is None:
        return
    most = 1 if rolling.max_unavailable is None else max(scaled(rolling.max_unavailable, sts.spec.replicas, up=True), 1)
    wanted = ordinals(sts)
    present = [(ordinal, state.pods[ordinal]) for ordinal in sorted(state.pods) if ordinal in wanted]
    old = [
        pod
        for ordinal, pod in reversed(present)
        if pod.active and not state.is_updated(pod) and ordinal - wanted.start >= rolling.partition
    ]
    ready_revisions = {pod.metadata.labels.get(revisions.HASH_LABEL) for pod in state.pods.values() if pod.ready}
    broken = [pod for pod in old if not pod.ready and not _may_recover(pod, state, ready_revisions)]
    under_way = sum(1 for n, pod in present if n not in state.available and (pod.deleting or state.is_updated(pod)))
    chosen = broken[: max(most - under_way - state.created, 0)]
    if stable:
        unavailable = len(wanted) - sum(ordinal in wanted for ordinal in state.available)
        chosen += [pod for pod in old if pod.ready][: max(most - unavailable, 0)]
    for pod in chosen:
        state.plan.add(delete_pod(sts, pod), f"replace pod {pod.name}: its revision is not {state.history.name}")


def _may_recover(pod: Pod, state: _Round, ready_revisions: set[str | None]) -> bool:
    """Whether a pod that is not ready is worth waiting for, as a replica that catches up is.

    It runs and never crashed, and its template is the one that was rolled out last, with which others are ready.
    """
    current = state.sts.status.current_revision
    runs = pod.status.phase == "Running" and not any(one.restart_count for one in pod.status.container_statuses)
    return runs and pod.metadata.labels.get(revisions.HASH_LABEL) == current and current in ready_revisions


def _write_status(state: _Round) -> None:
    sts, pods = state.sts, state.pods.values()
    known = {one.name for one in state.history.revisions}
    current = sts.status.current_revision if sts.status.current_revision in known else state.history.name
    alive = [pod.metadata.labels.get(revisions.HASH_LABEL) for pod in pods if not pod.deleting]
    new = StatefulSetStatus(
        observed_generation=sts.metadata.generation,
        replicas=len(pods),
        ready_replicas=sum(1 for pod in pods if pod.ready),
        available_replicas=len(state.available),
        current_replicas=alive.count(current),
        updated_replicas=alive.count(state.history.name),
        current_revision=current,
        update_revision=state.history.name,
        collision_count=state.history.collisions,
    )
    if new.updated_replicas == new.replicas == new.ready_replicas == sts.spec.replicas:  # the update is complete
        replaced = {"current_revision": new.update_revision, "current_replicas": new.updated_replicas}
        new = msgspec.structs.replace(new, **replaced)
    if new != sts.status:
        state.plan.add(UpdateStatus(StatefulSet, sts.name, _document(new), sts.namespace, uid=sts.uid))


def _document(status: StatefulSetStatus) -> dict[str, Any]:
    """The status as it is written: a count of zero removes the field, as Kubernetes leaves it out."""
    return {
        "observedGeneration": status.observed_generation,
        "replicas": status.replicas,
        "availableReplicas": status.available_replicas,
        "readyReplicas": status.ready_replicas or None,
        "currentReplicas": status.current_replicas or None,
        "updatedReplicas": status.updated_replicas or None,
        "currentRevision": status.current_revision,
        "updateRevision": status.update_revision,
        "collisionCount": status.collision_count,
    }


def _stem(claim: PersistentVolumeClaim) -> list[str]:
    """The index "stem": a claim's name without its ordinal."""
    return [f"{claim.namespace}/{claim.name.rpartition('-')[0]}"]


class StatefulSetController(Controller[NamespacedName, View]):
    """Looks at a StatefulSet when it, one of its pods, revisions or claims changes."""

    name = NAME
    subject = "StatefulSet"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._sets = context.cache(StatefulSet)
        self._pods = Dependents(context, Pod, self._sets)
        self._revisions = Dependents(context, ControllerRevision, self._sets)
        self._claims = context.cache(PersistentVolumeClaim, stem=_stem)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._sets, enqueue)
        self._pods.watch(enqueue)
        self._revisions.watch(enqueue)

        def claim_changed(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            one = new or old
            assert one is not None
            for sts in self._sets.list(one.namespace):
                if is_claim_of(sts, one.name):
                    enqueue((sts.namespace, sts.name), self._claims.change_revision)

        self._claims.subscribe(claim_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        sts = self._sets.get(*key)
        if sts is None:
            return None
        pods = self._pods.of(sts)
        claims = {}
        if sts.spec.volume_claim_templates:
            stems = (name.rpartition("-")[0] for name in claim_names(sts, 0).values())
            claims = {
                claim.name: claim
                for stem in stems
                for claim in self._claims.by_index("stem", f"{sts.namespace}/{stem}")
            }
        same_name = self._revisions.cache.get(sts.namespace, revisions.revision_name(sts))
        return View(sts, pods, self._revisions.of(sts), claims, same_name, failure)
