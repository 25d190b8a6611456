"""The StatefulSet controller, which runs pods with stable names, hostnames and volumes.

With OrderedReady, a pod is created when all lower ordinals are available. It is deleted when all higher ordinals are
gone, and either it or all lower ordinals are healthy. With Parallel, pods do not wait for each other. In both cases, a
pod is replaced only after it has terminated, because the replacement needs its name.

RollingUpdate replaces pods from the highest ordinal down to `partition`, at most `maxUnavailable` at a time. Broken
pods of older templates are replaced first. They serve no traffic, and a bad template must not block its own fix.
(Kubernetes waits until a user deletes such a pod.)

Source of the rules: k8s.io/kubernetes/pkg/controller/statefulset, KEP-961, KEP-1847, KEP-3335.

A name of more than 52 characters works with a warning, while Kubernetes creates no pods for it. A name that leaves no
room for the ordinal in a host name of 63 characters is refused.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Failure, Patch, Plan, RecordEvent, Result, UpdateStatus
from steersman.types.apps import RollingUpdateStatefulSet, StatefulSetStatus
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents, selector_of
from steersman_control.controllers.framework.ownerreferences import claim
from steersman_control.controllers.workloads import revisions, waits
from steersman_control.controllers.workloads.pods import BURST, creatable, is_available, template_of
from steersman_control.controllers.workloads.rollout import scaled
from steersman_control.controllers.workloads.statefulset_pods import (
    POD_INDEX,
    POD_NAME,
    claim_names,
    create_claims,
    create_pod,
    delete_pod,
    is_claim_of,
    ordinal_of,
    ordinals,
    stateful_pod,
    sync_claims,
)
from steersman_control.views.kinds import ControllerRevision, Pod, StatefulSet

NAME: Final = "statefulset-controller"


@dataclass(frozen=True, slots=True)
class View:
    """A StatefulSet with its pods, revisions and claims.

    Attributes:
        pods, revisions: the objects that it controls, and matching ones in its namespace that have no controller.
        claims: the claims whose names match its volumeClaimTemplates, by name.
        same_name: the ControllerRevision, if any, that already has the name for the current template.
        failure: why a write of the previous reconcile failed.
    """

    stateful_set: StatefulSet
    pods: tuple[Pod, ...] = ()
    revisions: tuple[ControllerRevision, ...] = ()
    claims: Mapping[str, PersistentVolumeClaim] = field(default_factory=dict)
    same_name: ControllerRevision | None = None
    failure: Failure | None = None


@dataclass(slots=True)
class _Round:
    """The working state of one reconcile. `pods` is keyed by ordinal, and `available` holds ordinals."""

    sts: StatefulSet
    history: revisions.History
    pods: dict[int, Pod]
    available: set[int]
    claims: Mapping[str, PersistentVolumeClaim]
    plan: Plan
    burst: int  # pods that may be created in this round
    created: int = 0
    wait: waits.Wait | None = None  # the first reason to wait

    @property
    def ordered(self) -> bool:
        return self.sts.spec.pod_management_policy != "Parallel"

    @property
    def rolling(self) -> RollingUpdateStatefulSet | None:
        """The rolling update settings, or None for the OnDelete strategy."""
        strategy = self.sts.spec.update_strategy
        return (strategy.rolling_update or RollingUpdateStatefulSet()) if strategy.type == "RollingUpdate" else None

    def is_updated(self, pod: Pod) -> bool:
        return pod.metadata.labels.get(CONTROLLER_REVISION_HASH) == self.history.name


def reconcile(view: View, now: dt.datetime) -> Result:
    """Create, delete and update pods, and write the status."""
    return decide(view, now).result


def decide(view: View, now: dt.datetime) -> waits.Decision:
    """Reconcile, and also return what the StatefulSet waits for."""
    plan, sts = Plan(), view.stateful_set
    history = revisions.record(sts, view.revisions, view.same_name, plan)
    members = claim(sts, selector_of(sts), (pod for pod in view.pods if ordinal_of(sts, pod.name) is not None), plan)
    pods = {ordinal: pod for pod in members if (ordinal := ordinal_of(sts, pod.name)) is not None}
    ready_for = sts.spec.min_ready_seconds
    serving = {ordinal for ordinal, pod in pods.items() if is_available(pod, ready_for, now, plan)}
    available = {ordinal for ordinal in serving if not pods[ordinal].deleting}
    desired = ordinals(sts)
    missing = 0 if sts.deleting else len(desired) - sum(ordinal in desired for ordinal in pods)
    pending = sum(pod.status.phase == "Pending" for pod in pods.values())
    failure = view.failure
    if failure is not None and (failure.kind == PersistentVolumeClaim.KIND or failure.reason == "AlreadyExists"):
        failure = None  # one ordinal's problem must not use up the single retry, and block the other pods
    burst = creatable(sts, missing, pending, failure, plan)
    state = _Round(sts, history, pods, available, view.claims, plan, burst)
    if not sts.deleting:
        filled = _ensure_pods(state) or not state.ordered
        handing_over = sync_claims(sts, pods, view.claims, plan, may_scale_down=filled)
        _update(state, stable=filled and (_scale_down(state, handing_over) or not state.ordered))
        in_use = {pod.metadata.labels.get(CONTROLLER_REVISION_HASH, "") for pod in pods.values()}
        revisions.clean_up(sts, history, in_use | {sts.status.current_revision}, plan)
    _write_status(state, len(serving))
    return waits.Decision(plan.result(), state.wait)


def _ensure_pods(state: _Round) -> bool:
    """Ensure that every ordinal has a pod. Return whether all pods are available."""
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
            _ensure_name_label(pod, ordinal, state.plan)
            if ordinal in state.available:
                continue
        stable = False
        if pod is not None:
            state.wait = state.wait or _wait_for(state, pod)
        if state.ordered:
            state.plan.reasons.append(f"wait for pod {state.sts.name}-{ordinal}")
            break
    return stable


def _wait_for(state: _Round, pod: Pod) -> waits.Wait:
    if pod.deleting:
        return waits.Wait(f"pod {pod.name} must be gone before a new pod can have its name", pod=pod.name)
    if pod.ready:
        return waits.min_ready(state.sts.spec.min_ready_seconds, pod.name)
    steps = "created, updated or removed" if state.ordered else "updated"
    return waits.Wait(f"no further pod is {steps} until pod {pod.name} is available", "podManagementPolicy", pod.name)


def _to_visit(state: _Round) -> Iterator[int]:
    """Yield the desired ordinals in order. After the creation limit is reached, yield only those with a pod."""
    desired = ordinals(state.sts)
    for ordinal in desired:
        yield ordinal
        if ordinal not in state.pods and state.created == state.burst:
            yield from sorted(later for later in state.pods if ordinal < later < desired.stop)
            return


def _create(state: _Round, ordinal: int) -> None:
    sts, plan = state.sts, state.plan
    if state.created == state.burst:
        return  # continue in the next round
    old_claim = create_claims(sts, ordinal, state.claims, plan)
    if old_claim:
        reason = f"pod {sts.name}-{ordinal} waits for its old claim {old_claim} to be deleted"
        plan.reasons.append(reason)
        state.wait = state.wait or waits.Wait(reason, claim=old_claim)
        return
    state.created += 1
    if not all(name in state.claims for name in claim_names(sts, ordinal).values()):
        return  # a claim may be refused, for example by a quota: create the pod once its claims exist
    template, revision = template_of(sts.spec.template), state.history.name
    if state.rolling is not None and ordinal - sts.spec.ordinals.start < state.rolling.partition:
        old_template = state.history.template(sts.status.current_revision)
        if old_template is not None:
            template, revision = old_template, sts.status.current_revision
    plan.add(create_pod(sts, stateful_pod(sts, template, revision, ordinal)), f"create pod {sts.name}-{ordinal}")


def _replace_finished(state: _Round, pod: Pod) -> None:
    """Delete a finished pod, so that it can be recreated."""
    if not pod.deleting:
        sts = state.sts
        message = f"StatefulSet {sts.key} is recreating {pod.status.phase} Pod {pod.name}"
        state.plan.add(RecordEvent(reference(sts), WARNING, f"Recreating{pod.status.phase}Pod", message))
        state.plan.add(delete_pod(sts, pod), f"replace pod {pod.name}: it has {pod.status.phase.lower()}")


def _ensure_name_label(pod: Pod, ordinal: int, plan: Plan) -> None:
    """Label an adopted pod with its name and index: Services for single pods select by them."""
    if pod.metadata.labels.get(POD_NAME) != pod.name:
        plan.add(Patch.of(pod, {"metadata": {"labels": {POD_NAME: pod.name, POD_INDEX: str(ordinal)}}}))


def _scale_down(state: _Round, handing_over: set[int]) -> bool:
    """Delete surplus pods, highest ordinal first. Return whether none is left.

    With OrderedReady, an unavailable pod is kept while a lower ordinal is also unavailable. Several replicas are
    failing then, and removing one could lose their shared data. The pods in `handing_over` are only now becoming the
    owners of their claims.
    """
    desired = ordinals(state.sts)
    surplus = sorted((ordinal for ordinal in state.pods if ordinal not in desired), reverse=True)
    for ordinal in surplus[:1] if state.ordered else surplus[:BURST]:
        pod = state.pods[ordinal]
        # claims that are deleted with a pod get their owner reference before the pod is deleted
        if pod.deleting:
            state.wait = state.wait or waits.Wait(f"pod {pod.name} is being scaled down", pod=pod.name)
        if pod.deleting or ordinal in handing_over:
            continue
        if state.ordered and ordinal not in state.available and not state.available.issuperset(surplus[1:]):
            state.plan.reasons.append(f"keep pod {pod.name} until it is available, or all its predecessors are")
            continue
        state.plan.add(delete_pod(state.sts, pod), f"delete pod {pod.name}: {state.sts.spec.replicas} replicas desired")
    return not surplus


def _update(state: _Round, stable: bool) -> None:
    """Replace pods of older templates. Unless the StatefulSet is `stable`, replace only broken pods."""
    sts, rolling = state.sts, state.rolling
    outdated = {ordinal: pod for ordinal, pod in state.pods.items() if pod.active and not state.is_updated(pod)}
    if rolling is None:
        state.wait = state.wait or (waits.on_delete(outdated[max(outdated)].name) if outdated else None)
        return
    if outdated and max(outdated) - sts.spec.ordinals.start < rolling.partition:
        reason = f"its updateStrategy has the partition {rolling.partition}"
        state.wait = state.wait or waits.Wait(reason, "updateStrategy.rollingUpdate.partition")
    max_unavailable = (
        1 if rolling.max_unavailable is None else max(scaled(rolling.max_unavailable, sts.spec.replicas, up=False), 1)
    )
    desired = ordinals(sts)
    existing = [(ordinal, state.pods[ordinal]) for ordinal in sorted(state.pods) if ordinal in desired]
    old = [
        pod
        for ordinal, pod in reversed(existing)
        if pod.active and not state.is_updated(pod) and ordinal - desired.start >= rolling.partition
    ]
    # Replace broken pods first, then ready pods. Both count towards maxUnavailable.
    ready_revisions = {pod.metadata.labels.get(CONTROLLER_REVISION_HASH) for pod in state.pods.values() if pod.ready}
    broken = [pod for pod in old if not pod.ready and not _may_recover(pod, state, ready_revisions)]
    in_progress = sum(1 for n, pod in existing if n not in state.available and (pod.deleting or state.is_updated(pod)))
    to_replace = broken[: max(max_unavailable - in_progress - state.created, 0)]
    if stable:
        unavailable = len(desired) - sum(ordinal in desired for ordinal in state.available)
        to_replace += [pod for pod in old if pod.ready][: max(max_unavailable - unavailable, 0)]
    for pod in to_replace:
        state.plan.add(delete_pod(sts, pod), f"replace pod {pod.name}: its revision is not {state.history.name}")


def _may_recover(pod: Pod, state: _Round, ready_revisions: set[str | None]) -> bool:
    """Return whether to wait for an unready pod, such as a replica that is catching up.

    The pod must be running without restarts, at the last fully rolled out revision, and that revision must have a ready
    pod.
    """
    current = state.sts.status.current_revision
    runs = pod.status.phase == "Running" and not any(status.restart_count for status in pod.status.container_statuses)
    return runs and pod.metadata.labels.get(CONTROLLER_REVISION_HASH) == current and current in ready_revisions


def _write_status(state: _Round, available: int) -> None:
    """Write the status. As in Kubernetes, the number of `available` pods includes terminating pods."""
    sts, pods = state.sts, state.pods.values()
    known = {revision.name for revision in state.history.revisions}
    current = sts.status.current_revision if sts.status.current_revision in known else state.history.name
    pod_revisions = [pod.metadata.labels.get(CONTROLLER_REVISION_HASH) for pod in pods if not pod.deleting]
    new = StatefulSetStatus(
        observed_generation=sts.metadata.generation,
        replicas=len(pods),
        ready_replicas=sum(1 for pod in pods if pod.ready),
        available_replicas=available,
        current_replicas=pod_revisions.count(current),
        updated_replicas=pod_revisions.count(state.history.name),
        current_revision=current,
        update_revision=state.history.name,
        collision_count=state.history.collisions,
    )
    if new.updated_replicas == new.replicas == new.ready_replicas == sts.spec.replicas:  # the update is complete
        replaced = {"current_revision": new.update_revision, "current_replicas": new.updated_replicas}
        new = msgspec.structs.replace(new, **replaced)
    if new != sts.status:
        state.plan.add(UpdateStatus.of(sts, _document(new)))


def _document(status: StatefulSetStatus) -> dict[str, Any]:
    """Serialize the status. As in Kubernetes, some counts are omitted when they are zero."""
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
    """Index a claim by its name without the ordinal."""
    return [f"{claim.namespace}/{claim.name.rpartition('-')[0]}"]


class StatefulSetController(Controller[NamespacedName, View]):
    """Reconciles a StatefulSet when it or one of its pods, revisions or claims changes."""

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

        def sets_of(claim: PersistentVolumeClaim) -> Iterator[NamespacedName]:
            for sts in self._sets.list(claim.namespace):
                if is_claim_of(sts, claim.name):
                    yield sts.namespace, sts.name

        enqueue_changed(self._claims, enqueue, sets_of)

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
