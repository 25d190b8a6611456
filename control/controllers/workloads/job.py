"""Job: run pods until enough of them have succeeded, or too many failed.

Each pod is counted exactly once, though it may be deleted at any time. Pods carry the finalizer
batch.kubernetes.io/job-tracking, which means "not counted yet" and keeps an ended pod's object in the store:

1. an ended pod's uid is written into status.uncountedTerminatedPods (an indexed success into status.completedIndexes);
2. once the status shows that, the pod's finalizer is removed;
3. once the pod shows no finalizer, or is gone, one write takes the uid out and adds one to the count.

A crash between any two of them is recovered from by the next leader, and no pod is lost or counted twice: the runtime
never decides on a state older than its own writes.

A Job ends in two steps as well. The condition SuccessCriteriaMet or FailureTarget says how it will end, and its active
pods are ended; Complete or Failed follows when no pod runs and all are counted. A Job with managedBy is left to that
manager. Source of the rules: k8s.io/kubernetes/pkg/controller/job.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from control.controllers.framework import conditions
from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.framework.dependents import Dependents, selector_of
from control.controllers.framework.ownerreferences import claim, controlled_by, is_kind
from control.controllers.workloads import job_indexes
from control.controllers.workloads import job_policies as policies
from control.controllers.workloads.job_pods import (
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
from control.controllers.workloads.pods import BURST, creatable, create_pod, delete_pod
from control.views import Job, Pod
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
from steersman.clock import parse_time, rfc3339
from steersman.selectors import from_label_selector
from steersman.types.batch import JobStatus, UncountedTerminatedPods
from steersman.types.meta import Condition

NAME = "job-controller"
MANAGED_BY = "kubernetes.io/job-controller"
NO_JOB = ""  # stands in for the Job's name, for pods that no Job controls
SUCCESS_CRITERIA_MET, FAILURE_TARGET = "SuccessCriteriaMet", "FailureTarget"


@dataclass(frozen=True, slots=True)
class View:
    """A Job and its pods.

    Attributes:
    job: what to run; None when there is none of that name any more.
    pods: of its namespace, those that it controls and those without a controller that its selector matches.
    orphans: those that wait to be counted by a Job of that name that is gone.
    failure: why the last round's writes were refused.
    """

    job: Job | None
    pods: tuple[Pod, ...] = ()
    orphans: tuple[Pod, ...] = ()
    failure: Failure | None = None


class Ending(NamedTuple):
    """How a Job will end: the condition's type (SuccessCriteriaMet or FailureTarget), reason and message."""

    type: str
    reason: str
    message: str


@dataclass(slots=True)
class _Round:
    """What one decision works with."""

    job: Job
    pods: list[Pod]
    now: dt.datetime
    plan: Plan
    failure: Failure | None
    active: list[Pod] = field(default_factory=list)
    terminating: list[Pod] = field(default_factory=list)
    succeeded: int = 0  # pods or indexes, those not written yet included
    failed: int = 0
    succeeded_indexes: set[int] = field(default_factory=set)  # indexes that succeeded
    failed_indexes: set[int] = field(default_factory=set)  # indexes that failed for good
    retried: dict[int, Pod] = field(default_factory=dict)  # by index to be tried again, its last failed pod


def reconcile(view: View, now: dt.datetime) -> Result:
    """Count what ended, decide whether that is the end, and otherwise make sure that enough pods run."""
    plan, job = Plan(), view.job
    if job is not None and job.spec.managed_by not in ("", MANAGED_BY):
        return NOTHING
    over = view.pods if job is None or job.status.finished else ()
    for pod in (*view.orphans, *(one for one in over if job is not None and controlled_by(one, job) and tracked(one))):
        plan.add(_untrack(pod), f"remove the finalizer of pod {pod.name}: its Job has finished or was deleted")
    if job is None or job.status.finished:
        return plan.result()
    candidates = (pod for pod in view.pods if controlled_by(pod, job) or pod.active)
    pods = claim(job, from_label_selector(job.spec.selector), candidates, plan, finalizer=FINALIZER)
    state = _Round(job, pods, now, plan, view.failure)
    _count_pods(state)
    ending = _ending(state)
    if ending is None:
        if not job.deleting:
            _manage(state)
        ending = _completed(state)
    else:
        _end_pods(state, ending)
    _write(state, ending)
    return plan.result()


def _count_pods(state: _Round) -> None:
    """Count pods and indexes as they are, written or not."""
    job, pods = state.job, state.pods
    status, uncounted = job.status, _uncounted(job)
    state.active = [pod for pod in pods if pod.active]
    state.terminating = [pod for pod in pods if pod.deleting and not pod.finished]
    fresh = [pod for pod in pods if tracked(pod) and pod.uid not in {*uncounted.succeeded, *uncounted.failed}]
    succeeded = [pod for pod in fresh if pod.status.phase == "Succeeded"]
    failed = [pod for pod in fresh if policies.failed(pod, job)]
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


# --- how it ends ----------------------------------------------------------------------------------------------------


def _ending(state: _Round) -> Ending | None:
    """Why the Job ends whatever still runs; None: it does not yet."""
    job, spec = state.job, state.job.spec
    for kind in (SUCCESS_CRITERIA_MET, FAILURE_TARGET):
        if job.status.holds(kind):
            known = conditions.find(job.status.conditions, kind)
            assert known is not None
            return Ending(kind, known.reason, known.message)
    for pod in state.pods:
        if policies.failed(pod, job):
            action, why = policies.verdict(pod, job)
            if action == policies.FAIL_JOB:
                return Ending(FAILURE_TARGET, "PodFailurePolicy", why)
    if state.failed > spec.backoff_limit or _restarted_too_often(state):
        return Ending(FAILURE_TARGET, "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    if (left := _time_left(state)) is not None:
        if left <= 0:
            return Ending(FAILURE_TARGET, "DeadlineExceeded", "Job was active longer than specified deadline")
        state.plan.again(left)
    if spec.max_failed_indexes is not None and len(state.failed_indexes) > spec.max_failed_indexes:
        message = "Job has exceeded the specified maximal number of failed indexes"
        return Ending(FAILURE_TARGET, "MaxFailedIndexesExceeded", message)
    if (rule := policies.met(job, state.succeeded_indexes)) is not None:
        return Ending(SUCCESS_CRITERIA_MET, "SuccessPolicy", rule)
    return None


def _restarted_too_often(state: _Round) -> bool:
    """With restartPolicy OnFailure, restarts of containers are what the limit counts."""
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
    """Seconds until the Job has been active for too long; None: it has no deadline, or is not active now."""
    seconds, began = state.job.spec.active_deadline_seconds, state.job.status.start_time
    if seconds is None or state.job.spec.suspend:
        return None
    if began is None or _resumed(state.job):
        return float(seconds)
    return seconds - (state.now - parse_time(began)).total_seconds()


def _completed(state: _Round) -> Ending | None:
    """Whether everything that was to be done is done; None: not yet."""
    completions = state.job.spec.completions
    if state.active:
        return None
    if completions is None:
        return _reached() if state.succeeded > 0 else None
    if state.succeeded >= completions:
        return _reached()
    if state.failed_indexes and state.succeeded + len(state.failed_indexes) >= completions:
        return Ending(FAILURE_TARGET, "FailedIndexes", "Job has failed indexes")
    return None


def _reached() -> Ending:
    return Ending(SUCCESS_CRITERIA_MET, "CompletionsReached", "Reached expected number of succeeded pods")


# --- pods -----------------------------------------------------------------------------------------------------------


def _manage(state: _Round) -> None:
    """Delete surplus pods; else create those that are missing, when no pause is due."""
    job, plan = state.job, state.plan
    wanted = _wanted(state)
    gone = surplus(job, state.active, wanted)
    if gone:
        for pod in gone[:BURST]:
            if tracked(pod):
                plan.add(_untrack(pod))  # not a failure: it is not counted
            plan.add(delete_pod(job, pod), f"delete pod {pod.name}: {len(state.active)} active, {wanted} desired")
        return
    held = len(state.terminating) if policies.replaces_only_failed(job) else 0
    missing = wanted - held - len(state.active)
    if missing <= 0:
        return
    if job.spec.backoff_limit_per_index is None:
        wait = policies.pause(*policies.failures_in_a_row(state.pods, job), state.now)
        if wait > 0:
            plan.reasons.append(f"back off for {wait:.1f} s: the last pods failed")
            plan.again(wait)
            return
    pending = sum(pod.status.phase == "Pending" for pod in state.active)
    count = creatable(job, missing, pending, state.failure, plan)
    plan.reasons.append(f"create {count} of {missing} missing pods: {wanted} desired")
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
        # After a refusal, for example by a webhook, deleting is the safe way to let the Job end.
        if ending.type == FAILURE_TARGET and has_restarted(pod) and state.failure is None:
            state.plan.add(stop_pod(pod, ending.reason), f"stop pod {pod.name}: {ending.message}")
        else:
            state.plan.add(delete_pod(state.job, pod), f"delete pod {pod.name}: {ending.message}")


def _wanted(state: _Round) -> int:
    """How many pods should be active."""
    spec = state.job.spec
    if spec.suspend:
        return 0
    if spec.completions is None:  # the first success says that the work is done: the others end by themselves
        return len(state.active) if state.succeeded > 0 else spec.parallelism
    return max(min(spec.completions - state.succeeded - len(state.failed_indexes), spec.parallelism), 0)


def _untrack(pod: Pod) -> Patch:
    patch = {"metadata": {"$deleteFromPrimitiveList/finalizers": [FINALIZER]}}
    return Patch(Pod, pod.name, patch, pod.namespace, format="strategic", uid=pod.uid)


# --- status ---------------------------------------------------------------------------------------------------------


def _write(state: _Round, ending: Ending | None) -> None:
    """Count, and update the status."""
    job, plan, now = state.job, state.plan, state.now
    uncounted, counted = _count(state, ending)
    status = JobStatus(
        active=len(state.active),
        ready=sum(1 for pod in state.active if pod.ready),
        succeeded=state.succeeded if indexed(job) else job.status.succeeded + counted[0],
        failed=job.status.failed + counted[1],
        terminating=len(state.terminating),
        start_time=_start_time(state),
        completion_time=job.status.completion_time,
        completed_indexes=job_indexes.text(state.succeeded_indexes),
        failed_indexes=job_indexes.text(state.failed_indexes) if job.spec.backoff_limit_per_index is not None else None,
        uncounted_terminated_pods=uncounted,
        conditions=job.status.conditions,
    )
    if ending is not None:
        over = not (state.active or state.terminating or uncounted.succeeded or uncounted.failed)
        over = over and not any(tracked(pod) for pod in state.pods)
        status = _ended(state, status, ending, over)
    elif not job.deleting:
        status = msgspec.structs.replace(status, conditions=_suspension(job, now, plan))
    if status != job.status:
        plan.add(UpdateStatus(Job, job.name, _document(status), job.namespace, uid=job.uid))


def _count(state: _Round, ending: Ending | None) -> tuple[UncountedTerminatedPods, tuple[int, int]]:
    """One step of counting for each pod that ended: the uids not counted yet, and how many are counted now."""
    job, plan = state.job, state.plan
    before = _uncounted(job)
    held = {pod.uid: pod for pod in state.pods if tracked(pod)}
    succeeded, failed = list(before.succeeded), list(before.failed)
    kept = [[uid for uid in uids if uid in held] for uids in (succeeded, failed)]
    counted = (len(succeeded) - len(kept[0]), len(failed) - len(kept[1]))
    for uid in (*kept[0], *kept[1]):
        plan.add(_untrack(held[uid]), f"pod {held[uid].name} is counted as finished")
    written = job_indexes.parse(job.status.completed_indexes, job.spec.completions or 0)
    known = {*succeeded, *failed}
    retried = {pod.uid for pod in state.retried.values()} if ending is None and not job.deleting else set()
    for uid, pod in held.items():
        if uid in known or len(kept[0]) + len(kept[1]) >= BURST:
            continue
        if pod.status.phase == "Succeeded":
            if not indexed(job):
                kept[0].append(uid)
            elif (index := index_of(pod)) in written or index not in state.succeeded_indexes:
                plan.add(_untrack(pod), f"pod {pod.name} is counted as succeeded")
            continue
        has_failed = policies.failed(pod, job)
        if has_failed and uid in retried:
            continue  # its successor will say how often the index failed
        if has_failed and policies.verdict(pod, job)[0] == policies.IGNORE:
            plan.add(_untrack(pod), f"the failure of pod {pod.name} is ignored by policy")
        elif has_failed or (ending is not None and ending.type == FAILURE_TARGET):
            kept[1].append(uid)
        elif ending is not None or job.deleting:
            plan.add(_untrack(pod), f"stop tracking pod {pod.name}: its Job is ending")
    return UncountedTerminatedPods(succeeded=tuple(kept[0]), failed=tuple(kept[1])), counted


def _resumed(job: Job) -> bool:
    return job.status.holds("Suspended") and not job.spec.suspend


def _start_time(state: _Round) -> str | None:
    """When the Job was started, or resumed."""
    job = state.job
    if job.spec.suspend or (job.status.start_time is not None and not _resumed(job)):
        return job.status.start_time
    return rfc3339(state.now)


def _ended(state: _Round, status: JobStatus, ending: Ending, over: bool) -> JobStatus:
    """The status with the condition that says how the Job will end and, once all is over, the one that says it has ended."""
    job, now = state.job, state.now
    reason, message = ending.reason, ending.message
    found = status.conditions
    if not job.status.holds(ending.type):
        found = conditions.put(found, _condition(found, ending.type, "True", reason, message, now))
    if not over:
        return msgspec.structs.replace(status, conditions=found)
    kind = "Complete" if ending.type == SUCCESS_CRITERIA_MET else "Failed"
    found = conditions.put(found, _condition(found, kind, "True", reason, message, now))
    if kind == "Complete":
        state.plan.add(RecordEvent(reference(job), NORMAL, "Completed", "Job completed"))
        return msgspec.structs.replace(status, conditions=found, completion_time=rfc3339(now))
    state.plan.add(RecordEvent(reference(job), WARNING, reason, message))
    return msgspec.structs.replace(status, conditions=found)


def _suspension(job: Job, now: dt.datetime, plan: Plan) -> tuple[Condition, ...]:
    """The conditions with whether the Job is suspended; a Job that never was gets no such condition."""
    found = job.status.conditions
    if job.spec.suspend == job.status.holds("Suspended"):
        return found
    if job.spec.suspend:
        verdict, reason, message, event = "True", "JobSuspended", "Job suspended", "Suspended"
    else:
        verdict, reason, message, event = "False", "JobResumed", "Job resumed", "Resumed"
    plan.add(RecordEvent(reference(job), NORMAL, event, message))
    return conditions.put(found, _condition(found, "Suspended", verdict, reason, message, now))


def _condition(
    present: Sequence[Condition], kind: str, status: str, reason: str, message: str, now: dt.datetime
) -> Condition:
    built = conditions.build(present, kind, status, reason, message, now)
    return msgspec.structs.replace(built, last_probe_time=rfc3339(now))


def _document(status: JobStatus) -> dict[str, Any]:
    """Every field that is ours, with null for the absent ones, so that the patch removes them."""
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
    """Looks at a Job when it or one of its pods changes, and at pods that wait for a Job that is gone."""

    name = NAME
    subject = "Job"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._jobs = context.cache(Job)
        self._pods = Dependents(context, Pod, self._jobs)
        self._pods.cache.add_index("job", waiting_for)

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._jobs, enqueue)
        self._pods.watch(enqueue)

        def orphaned(old: Pod | None, new: Pod | None) -> None:  # noqa: ARG001
            if new is not None and new.metadata.controller is None and tracked(new):
                enqueue((new.namespace, NO_JOB), new.metadata.revision)

        self._pods.cache.subscribe(orphaned)

    def _is_wanted(self, pod: Pod) -> bool:
        """Whether a Job would adopt a pod."""
        jobs = (job for job in self._jobs.list(pod.namespace) if not job.deleting)
        return any(selector_of(job).matches(pod.metadata.labels) for job in jobs)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:
        job = self._jobs.get(*key)
        waiting = self._pods.cache.by_index("job", "/".join(key))
        if job is None:
            orphans = tuple(pod for pod in waiting if key[1] or not self._is_wanted(pod))
            return View(None, orphans=orphans, failure=failure)
        orphans = tuple(pod for pod in waiting if not controlled_by(pod, job))
        return View(job, self._pods.of(job), orphans, failure)


def waiting_for(pod: Pod) -> tuple[str, ...]:
    """The index "job" of a cache of pods: the Job that has yet to count a pod, as "namespace/name".

    The name is NO_JOB for a pod that was taken from its Job, as `--cascade=orphan` does.
    """
    if not tracked(pod):
        return ()
    owner = pod.metadata.controller
    if owner is None:
        return (f"{pod.namespace}/{NO_JOB}",)
    return (f"{pod.namespace}/{owner.name}",) if is_kind(owner, Job) else ()
