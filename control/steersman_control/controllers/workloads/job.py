"""The Job controller, which runs pods until enough have succeeded or too many have failed.

Each pod is counted exactly once, even if it is deleted. The finalizer batch.kubernetes.io/job-tracking keeps a finished
pod in the store until it is recorded:

1. Its UID is added to status.uncountedTerminatedPods. An indexed success goes to status.completedIndexes instead.
2. When the status shows that, the pod's finalizer is removed.
3. When the finalizer or the pod is gone, a single write removes the UID and increments the counter.

After a crash between two steps, the next leader continues. No pod is lost or counted twice, because the runtime never
reconciles from a state that is older than its own writes.

A Job finishes in two steps. First it gets the condition SuccessCriteriaMet or FailureTarget, and its active pods are
terminated. It gets Complete or Failed when no pod runs and all pods are counted. A Job whose managedBy names another
controller is ignored.

Source of the rules: k8s.io/kubernetes/pkg/controller/job.

Unlike in Kubernetes, the back-off is computed from the existing pods, so it survives a change of leader. A deleted pod
counts as failed, but is replaced without a delay, so a drain does not delay the Job.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import (
    NORMAL,
    NOTHING,
    WARNING,
    Failure,
    Patch,
    Plan,
    RecordEvent,
    Result,
    UpdateStatus,
)
from steersman._wallclock import Alarm, elapsed_s
from steersman.clock import rfc3339
from steersman.selectors import from_label_selector
from steersman.types.batch import JobStatus, UncountedTerminatedPods
from steersman.types.meta import Condition
from steersman_common.pods import stopping
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.dependents import Dependents, selector_of
from steersman_control.controllers.framework.ownerreferences import claim, controlled_by, is_kind
from steersman_control.controllers.workloads import job_indexes
from steersman_control.controllers.workloads import job_policies as policies
from steersman_control.controllers.workloads.job_pods import (
    FINALIZER,
    has_restarted,
    index_failed,
    index_of,
    indexed,
    indexes_of,
    is_stopped,
    last_failures,
    next_indexes,
    pod_document,
    stop_pod,
    surplus,
    tracked,
)
from steersman_control.controllers.workloads.pods import BURST, creatable, create_pod, delete_pod
from steersman_control.views.kinds import Job, Pod

NAME = "job-controller"
MANAGED_BY = "kubernetes.io/job-controller"
NO_JOB = ""  # stands in for the Job's name, for pods that no Job controls
SUCCESS_CRITERIA_MET, FAILURE_TARGET = "SuccessCriteriaMet", "FailureTarget"


@dataclass(frozen=True, slots=True)
class View:
    """A Job and its pods.

    Attributes:
        job: None if the Job was deleted.
        pods: the pods that it controls, and matching pods in its namespace that have no controller.
        orphans: pods that still have the tracking finalizer of a deleted Job with this name.
        failure: why a write of the previous reconcile failed.
        steady_s: the age to assume if the start time is in the future.
    """

    job: Job | None
    pods: tuple[Pod, ...] = ()
    orphans: tuple[Pod, ...] = ()
    failure: Failure | None = None
    steady_s: float = 0.0


class Ending(NamedTuple):
    """How a Job will end: the condition's type (SuccessCriteriaMet or FailureTarget), reason and message."""

    type: str
    reason: str
    message: str


@dataclass(slots=True)
class _Round:
    """The working state of one reconcile."""

    job: Job
    pods: list[Pod]
    now: dt.datetime
    plan: Plan
    failure: Failure | None
    steady_s: float
    active: list[Pod] = field(default_factory=list)
    terminating: list[Pod] = field(default_factory=list)
    succeeded: int = 0  # pods or indexes, including those that are not in the status yet
    failed: int = 0
    succeeded_indexes: set[int] = field(default_factory=set)
    failed_indexes: set[int] = field(default_factory=set)  # these are not retried
    retried: dict[int, Pod] = field(default_factory=dict)  # the last failed pod of each index that will be retried


def reconcile(view: View, now: dt.datetime) -> Result:
    """Count the finished pods, and then either finish the Job or create and delete pods as needed."""
    plan, job = Plan(), view.job
    if job is not None and job.spec.managed_by not in ("", MANAGED_BY):
        return NOTHING
    leftover = view.pods if job is None or job.status.finished else ()
    for pod in (
        *view.orphans,
        *(pod for pod in leftover if job is not None and controlled_by(pod, job) and tracked(pod)),
    ):
        plan.add(_untrack(pod), f"remove the finalizer of pod {pod.name}: its Job has finished or was deleted")
    if job is None or job.status.finished:
        return plan.result()
    candidates = (pod for pod in view.pods if controlled_by(pod, job) or pod.active)
    pods = claim(job, from_label_selector(job.spec.selector), candidates, plan, finalizer=FINALIZER)
    state = _Round(job, pods, now, plan, view.failure, view.steady_s)
    _count_pods(state)
    ending = _ending(state)
    if ending is None:
        if not job.deleting:
            _sync_pods(state)
        ending = _completed(state)
    else:
        _end_pods(state, ending)
    _update_status(state, ending)
    return plan.result()


def _count_pods(state: _Round) -> None:
    """Count pods and indexes, including results that are not in the status yet."""
    job, pods = state.job, state.pods
    status, uncounted = job.status, _uncounted(job)
    state.active = [pod for pod in pods if pod.active]
    state.terminating = [pod for pod in pods if pod.deleting and not pod.finished]
    unrecorded = [pod for pod in pods if tracked(pod) and pod.uid not in {*uncounted.succeeded, *uncounted.failed}]
    succeeded = [pod for pod in unrecorded if pod.status.phase == "Succeeded"]
    failed = [pod for pod in unrecorded if policies.failed(pod, job)]
    state.failed = status.failed + len(uncounted.failed)
    state.failed += sum(1 for pod in failed if policies.verdict(pod, job)[0] != policies.IGNORE)
    state.succeeded = status.succeeded + len(uncounted.succeeded) + len(succeeded)
    if indexed(job):
        limit = job.spec.completions or 0
        state.succeeded_indexes = job_indexes.parse(status.completed_indexes, limit)
        state.succeeded_indexes |= {index for index in indexes_of(succeeded) if index < limit}
        state.succeeded = len(state.succeeded_indexes)
        state.failed_indexes = job_indexes.parse(status.failed_indexes, limit)
        ended = {index for index in indexes_of(pod for pod in failed if index_failed(pod, job)) if index < limit}
        state.failed_indexes |= ended - state.succeeded_indexes
    if job.spec.backoff_limit_per_index is not None:
        excluded = state.succeeded_indexes | state.failed_indexes | indexes_of(state.active)
        state.retried = last_failures(pods, job, excluded)


def _uncounted(job: Job) -> UncountedTerminatedPods:
    return job.status.uncounted_terminated_pods or UncountedTerminatedPods()


# --- success and failure ---


def _ending(state: _Round) -> Ending | None:
    """Return the outcome if the Job must end regardless of its running pods, or else None."""
    job, spec = state.job, state.job.spec
    for kind in (SUCCESS_CRITERIA_MET, FAILURE_TARGET):
        if job.status.holds(kind):
            condition = conditions.find(job.status.conditions, kind)
            assert condition is not None
            return Ending(kind, condition.reason, condition.message)
    for pod in state.pods:
        if policies.failed(pod, job):
            action, detail = policies.verdict(pod, job)
            if action == policies.FAIL_JOB:
                return Ending(FAILURE_TARGET, "PodFailurePolicy", detail)
    if state.failed > spec.backoff_limit or _restarted_too_often(state):
        return Ending(FAILURE_TARGET, "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    if (remaining_s := _time_left(state)) is not None:
        if remaining_s <= 0:
            return Ending(FAILURE_TARGET, "DeadlineExceeded", "Job was active longer than specified deadline")
        state.plan.again(remaining_s)
    if spec.max_failed_indexes is not None and len(state.failed_indexes) > spec.max_failed_indexes:
        message = "Job has exceeded the specified maximal number of failed indexes"
        return Ending(FAILURE_TARGET, "MaxFailedIndexesExceeded", message)
    if (rule := policies.matched_success_rule(job, state.succeeded_indexes)) is not None:
        return Ending(SUCCESS_CRITERIA_MET, "SuccessPolicy", rule)
    return None


def _restarted_too_often(state: _Round) -> bool:
    """Return whether container restarts have reached backoffLimit. This applies only to restartPolicy OnFailure."""
    template = msgspec.json.decode(state.job.spec.template)
    if (template.get("spec") or {}).get("restartPolicy") != "OnFailure":
        return False
    restarts = sum(
        status.restart_count
        for pod in state.pods
        if pod.status.phase in ("Running", "Pending")
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses)
    )
    limit = state.job.spec.backoff_limit
    return restarts > 0 if limit == 0 else restarts >= limit


def _time_left(state: _Round) -> float | None:
    """Return the seconds until activeDeadlineSeconds expires, or None if it is unset or the Job is suspended."""
    seconds, start_time = state.job.spec.active_deadline_seconds, state.job.status.start_time
    if seconds is None or state.job.spec.suspend:
        return None
    if start_time is None or _resumed(state.job):
        return float(seconds)
    return seconds - elapsed_s(start_time, state.now, state.steady_s)


def _completed(state: _Round) -> Ending | None:
    """Return the outcome if no pod is active and no work remains, or else None."""
    completions = state.job.spec.completions
    if state.active:
        return None
    if completions is None:
        return _completions_reached() if state.succeeded > 0 else None
    if state.succeeded >= completions:
        return _completions_reached()
    if state.failed_indexes and state.succeeded + len(state.failed_indexes) >= completions:
        return Ending(FAILURE_TARGET, "FailedIndexes", "Job has failed indexes")
    return None


def _completions_reached() -> Ending:
    return Ending(SUCCESS_CRITERIA_MET, "CompletionsReached", "Reached expected number of succeeded pods")


# --- pods -----------------------------------------------------------------------------------------------------------


def _sync_pods(state: _Round) -> None:
    """Delete surplus pods, or else create missing pods once the back-off has passed."""
    job, plan = state.job, state.plan
    desired = _desired_active(state)
    to_delete = surplus(job, state.active, desired)
    if to_delete:
        for pod in to_delete[:BURST]:
            if tracked(pod):
                plan.add(_untrack(pod))  # not a failure: it is not counted
            plan.add(delete_pod(job, pod), f"delete pod {pod.name}: {len(state.active)} active, {desired} desired")
        return
    reserved = len(state.terminating) if policies.replaces_only_failed(job) else 0
    missing = desired - reserved - len(state.active)
    if missing <= 0 or stopping.is_workload_stopped(job.metadata.annotations):
        return
    if job.spec.backoff_limit_per_index is None:
        wait = policies.backoff_remaining(*policies.failures_in_a_row(state.pods, job), state.now)
        if wait > 0:
            plan.reasons.append(f"back off for {wait:.1f} s: the last pods failed")
            plan.again(wait)
            return
    pending = sum(pod.status.phase == "Pending" for pod in state.active)
    count = creatable(job, missing, pending, state.failure, plan)
    plan.reasons.append(f"create {count} of {missing} missing pods: {desired} desired")
    if not indexed(job):
        plan.intents.extend([create_pod(job, pod_document(job))] * count)
        return
    taken = state.succeeded_indexes | state.failed_indexes | indexes_of(state.active)
    if policies.replaces_only_failed(job):
        taken |= indexes_of(state.terminating)
    indexes, wait_index = next_indexes(job, count, taken, state.retried, state.now)
    if wait_index is not None:
        plan.again(wait_index)
    plan.intents.extend(create_pod(job, pod_document(job, index, state.retried.get(index))) for index in indexes)


def _end_pods(state: _Round, ending: Ending) -> None:
    """Delete the active pods of a Job that ends. Those that kept failing are only stopped, so that their logs remain."""
    for pod in [pod for pod in state.active if not is_stopped(pod)][:BURST]:
        # If the previous write was rejected, for example by a webhook, delete the pod so that the Job can still end.
        if ending.type == FAILURE_TARGET and has_restarted(pod) and state.failure is None:
            state.plan.add(stop_pod(pod, ending.reason), f"stop pod {pod.name}: {ending.message}")
        else:
            state.plan.add(delete_pod(state.job, pod), f"delete pod {pod.name}: {ending.message}")


def _desired_active(state: _Round) -> int:
    spec = state.job.spec
    if spec.suspend:
        return 0
    if spec.completions is None:  # a work queue: after the first success, the other pods are expected to exit
        return len(state.active) if state.succeeded > 0 else spec.parallelism
    return max(min(spec.completions - state.succeeded - len(state.failed_indexes), spec.parallelism), 0)


def _untrack(pod: Pod) -> Patch:
    patch = {"metadata": {"$deleteFromPrimitiveList/finalizers": [FINALIZER]}}
    return Patch.of(pod, patch, format="strategic")


# --- status ---------------------------------------------------------------------------------------------------------


def _update_status(state: _Round, ending: Ending | None) -> None:
    """Advance the counting of finished pods, and update the status."""
    job, plan, now = state.job, state.plan, state.now
    uncounted, counted = _advance_counting(state, ending)
    status = JobStatus(
        active=len(state.active),
        ready=sum(1 for pod in state.active if pod.ready),
        succeeded=state.succeeded if indexed(job) else job.status.succeeded + counted[0],
        failed=job.status.failed + counted[1],
        terminating=len(state.terminating),
        start_time=_start_time(state, ending),
        completion_time=job.status.completion_time,
        completed_indexes=job_indexes.text(state.succeeded_indexes),
        failed_indexes=job_indexes.text(state.failed_indexes) if job.spec.backoff_limit_per_index is not None else None,
        uncounted_terminated_pods=uncounted,
        conditions=job.status.conditions,
    )
    if ending is not None:
        is_final = not (state.active or state.terminating or uncounted.succeeded or uncounted.failed)
        is_final = is_final and not any(tracked(pod) for pod in state.pods)
        status = _with_ending(state, status, ending, is_final)
    elif not job.deleting:
        status = msgspec.structs.replace(status, conditions=_suspension(job, now, plan))
    if status != job.status:
        plan.add(UpdateStatus.of(job, _document(status)))


def _advance_counting(state: _Round, ending: Ending | None) -> tuple[UncountedTerminatedPods, tuple[int, int]]:
    """Take the next counting step for each finished pod.

    Returns the new uncountedTerminatedPods, and the amounts to add to status.succeeded and status.failed.
    """
    job, plan = state.job, state.plan
    before = _uncounted(job)
    tracked_pods = {pod.uid: pod for pod in state.pods if tracked(pod)}
    succeeded, failed = list(before.succeeded), list(before.failed)
    # Index 0 is for succeeded pods, and 1 for failed pods. A pod is counted once its finalizer is gone.
    uncounted = [[uid for uid in uids if uid in tracked_pods] for uids in (succeeded, failed)]
    counted = (len(succeeded) - len(uncounted[0]), len(failed) - len(uncounted[1]))
    for uid in (*uncounted[0], *uncounted[1]):
        plan.add(_untrack(tracked_pods[uid]), f"pod {tracked_pods[uid].name} is counted as finished")
    recorded_indexes = job_indexes.parse(job.status.completed_indexes, job.spec.completions or 0)
    recorded = {*succeeded, *failed}
    retried = {pod.uid for pod in state.retried.values()} if ending is None and not job.deleting else set()
    for uid, pod in tracked_pods.items():
        if uid in recorded or len(uncounted[0]) + len(uncounted[1]) >= BURST:
            continue
        if pod.status.phase == "Succeeded":
            if not indexed(job):
                uncounted[0].append(uid)
            elif (index := index_of(pod)) in recorded_indexes or index not in state.succeeded_indexes:
                plan.add(_untrack(pod), f"pod {pod.name} is counted as succeeded")
            continue
        has_failed = policies.failed(pod, job)
        if has_failed and uid in retried:
            continue  # keep it until its replacement carries the index's failure count
        if has_failed and policies.verdict(pod, job)[0] == policies.IGNORE:
            plan.add(_untrack(pod), f"the failure of pod {pod.name} is ignored by policy")
        elif has_failed or (ending is not None and ending.type == FAILURE_TARGET):
            uncounted[1].append(uid)
        elif ending is not None or job.deleting:
            plan.add(_untrack(pod), f"stop tracking pod {pod.name}: its Job is ending")
    return UncountedTerminatedPods(succeeded=tuple(uncounted[0]), failed=tuple(uncounted[1])), counted


def _resumed(job: Job) -> bool:
    return job.status.holds("Suspended") and not job.spec.suspend


def _start_time(state: _Round, ending: Ending | None) -> str | None:
    """When the Job was started, or resumed. Suspending it clears the time."""
    job = state.job
    if ending is not None and job.status.start_time is None and job.spec.completions != 0:
        return rfc3339(state.now)  # a finished Job needs a start time, even if it ends while suspended
    if job.spec.suspend and ending is None and not job.status.holds("Suspended"):
        return None
    if job.spec.suspend or (job.status.start_time is not None and not _resumed(job)):
        return job.status.start_time
    return rfc3339(state.now)


def _with_ending(state: _Round, status: JobStatus, ending: Ending, is_final: bool) -> JobStatus:
    """Add the condition that announces the outcome. With `is_final`, also add Complete or Failed."""
    job, now = state.job, state.now
    reason, message = ending.reason, ending.message
    updated = status.conditions
    if not job.status.holds(ending.type):
        updated = conditions.put(updated, _condition(updated, ending.type, "True", reason, message, now))
    if not is_final:
        return msgspec.structs.replace(status, conditions=updated)
    kind = "Complete" if ending.type == SUCCESS_CRITERIA_MET else "Failed"
    updated = conditions.put(updated, _condition(updated, kind, "True", reason, message, now))
    if kind == "Complete":
        state.plan.add(RecordEvent(reference(job), NORMAL, "Completed", "Job completed"))
        return msgspec.structs.replace(status, conditions=updated, completion_time=rfc3339(now))
    state.plan.add(RecordEvent(reference(job), WARNING, reason, message))
    return msgspec.structs.replace(status, conditions=updated)


def _suspension(job: Job, now: dt.datetime, plan: Plan) -> tuple[Condition, ...]:
    """Return the conditions with Suspended up to date. A Job that was never suspended has no such condition."""
    updated = job.status.conditions
    if job.spec.suspend == job.status.holds("Suspended"):
        return updated
    if job.spec.suspend:
        verdict, reason, message, event = "True", "JobSuspended", "Job suspended", "Suspended"
    else:
        verdict, reason, message, event = "False", "JobResumed", "Job resumed", "Resumed"
    plan.add(RecordEvent(reference(job), NORMAL, event, message))
    return conditions.put(updated, _condition(updated, "Suspended", verdict, reason, message, now))


def _condition(
    existing: Sequence[Condition], kind: str, status: str, reason: str, message: str, now: dt.datetime
) -> Condition:
    built = conditions.build(existing, kind, status, reason, message, now)
    return msgspec.structs.replace(built, last_probe_time=rfc3339(now))


def _document(status: JobStatus) -> dict[str, Any]:
    """Serialize the status. Absent fields are null, so that the merge patch removes them."""
    uncounted = status.uncounted_terminated_pods or UncountedTerminatedPods()
    document: dict[str, Any] = {
        "active": status.active or None,
        "ready": status.ready,
        "succeeded": status.succeeded or None,
        "failed": status.failed or None,
        "terminating": status.terminating,
        "startTime": status.start_time,
        "completionTime": status.completion_time,
        "completedIndexes": status.completed_indexes or None,
        "failedIndexes": status.failed_indexes,
        "uncountedTerminatedPods": {
            "succeeded": list(uncounted.succeeded) or None,
            "failed": list(uncounted.failed) or None,
        },
    }
    if status.conditions:
        document["conditions"] = conditions.documents(status.conditions)
    return document


class JobController(Controller[NamespacedName, View]):
    """Reconciles a Job when it or one of its pods changes, and releases the pods of deleted Jobs."""

    name = NAME
    subject = "Job"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._jobs = context.cache(Job)
        self._alarm = Alarm(context.clock)
        self._pods = Dependents(context, Pod, self._jobs)
        self._pods.cache.add_index("job", waiting_for)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._jobs, enqueue)
        self._pods.watch(enqueue)

        def orphaned(old: Pod | None, new: Pod | None) -> None:  # noqa: ARG001
            if new is not None and new.metadata.controller is None and tracked(new):
                enqueue((new.namespace, NO_JOB), new.metadata.revision)

        self._pods.cache.subscribe(orphaned)

    def _is_adoptable(self, pod: Pod) -> bool:
        """Whether a Job would adopt a pod."""
        jobs = (job for job in self._jobs.list(pod.namespace) if not job.deleting)
        return any(selector_of(job).matches(pod.metadata.labels) for job in jobs)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        job = self._jobs.get(*key)
        waiting = self._pods.cache.by_index("job", "/".join(key))
        if job is None:
            orphans = tuple(pod for pod in waiting if key[1] or not self._is_adoptable(pod))
            return View(None, orphans=orphans, failure=failure)
        orphans = tuple(pod for pod in waiting if not controlled_by(pod, job))
        return View(job, self._pods.of(job), orphans, failure, self._alarm.steady_s())


def waiting_for(pod: Pod) -> tuple[str, ...]:
    """Index a pod by the Job that has yet to count it, as "namespace/name".

    The name is NO_JOB for an orphaned pod, for example after `--cascade=orphan`.
    """
    if not tracked(pod):
        return ()
    owner = pod.metadata.controller
    if owner is None:
        return (f"{pod.namespace}/{NO_JOB}",)
    return (f"{pod.namespace}/{owner.name}",) if is_kind(owner, Job) else ()
