"""A Deployment's status: the counts, and the conditions Available, Progressing and ReplicaFailure.

The reasons and messages are Kubernetes', because `kubectl rollout status` and users' alerts read them.
Progressing describes the rollout of the newest template. It is True during progress and after completion, False after
progressDeadlineSeconds without progress, and Unknown while paused, unless the deadline was exceeded before. Its
`lastUpdateTime` is the time of the last progress.

The rollback of a `Recreate` Deployment that gets no available pod times out too. Kubernetes keeps the reason
NewReplicaSetAvailable, and so reports it as complete.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from steersman._reconciliation.intents import Failure, Plan, UpdateStatus
from steersman._wallclock import is_future
from steersman.clock import parse_time, rfc3339
from steersman.types.apps import DeploymentStatus
from steersman.types.meta import Condition
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.workloads import rollout
from steersman_control.views.kinds import Deployment, ReplicaSet

NO_DEADLINE = 2**31 - 1  # progressDeadlineSeconds that means "never"
AVAILABLE, PROGRESSING, FAILURE = "Available", "Progressing", "ReplicaFailure"
DONE, TIMED_OUT = "NewReplicaSetAvailable", "ProgressDeadlineExceeded"
PAUSED, RESUMED = "DeploymentPaused", "DeploymentResumed"


@dataclass(slots=True)
class StatusDraft:
    """Results of a reconcile that affect the status. `created` or `existing` names the current ReplicaSet."""

    failure: Failure | None = None
    created: str = ""
    existing: str = ""
    collision_count: int | None = None


def write_status(
    deployment: Deployment,
    new: ReplicaSet | None,
    old: Sequence[ReplicaSet],
    draft: StatusDraft,
    now: dt.datetime,
    plan: Plan,
) -> None:
    """Plan a status update if the status changed, and requeue for the progress deadline."""
    sets = [rs for rs in (new, *old) if rs is not None]
    counts = _counts(deployment, new, sets, draft)
    current = _available(deployment, counts, now)
    current = _progressing(deployment, counts, current, new, draft, now)
    current = _failure(current, new, old, draft, now)
    status = msgspec.structs.replace(counts, conditions=current)
    _requeue_at_deadline(deployment, status, now, plan)
    if status != deployment.status:
        plan.add(UpdateStatus.of(deployment, document(status)))


def document(status: DeploymentStatus) -> dict[str, Any]:
    """Serialize the status. As in Kubernetes, zero counts are omitted."""
    written: dict[str, Any] = {
        "observedGeneration": status.observed_generation,
        "replicas": status.replicas or None,
        "updatedReplicas": status.updated_replicas or None,
        "readyReplicas": status.ready_replicas or None,
        "availableReplicas": status.available_replicas or None,
        "unavailableReplicas": status.unavailable_replicas or None,
        "terminatingReplicas": status.terminating_replicas,
        "conditions": conditions.documents(status.conditions),
    }
    if status.collision_count is not None:
        written["collisionCount"] = status.collision_count
    return written


def _counts(
    deployment: Deployment, new: ReplicaSet | None, sets: Sequence[ReplicaSet], draft: StatusDraft
) -> DeploymentStatus:
    available = sum(rs.status.available_replicas for rs in sets)
    collisions = draft.collision_count if draft.collision_count is not None else deployment.status.collision_count
    return DeploymentStatus(
        observed_generation=deployment.metadata.generation,
        replicas=sum(rs.status.replicas for rs in sets),
        updated_replicas=new.status.replicas if new is not None else 0,
        ready_replicas=sum(rs.status.ready_replicas for rs in sets),
        available_replicas=available,
        unavailable_replicas=max(sum(rs.spec.replicas for rs in sets) - available, 0),
        terminating_replicas=sum(rs.status.terminating_replicas or 0 for rs in sets),
        collision_count=collisions,
    )


def _available(deployment: Deployment, counts: DeploymentStatus, now: dt.datetime) -> tuple[Condition, ...]:
    previous = deployment.status.conditions
    minimum = deployment.spec.replicas - rollout.limits(deployment)[1]
    if counts.available_replicas >= minimum:
        verdict = ("True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
    else:
        verdict = ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")
    return conditions.put(previous, conditions.build(previous, AVAILABLE, *verdict, now, updated=True))


def complete(deployment: Deployment, counts: DeploymentStatus) -> bool:
    """Whether every desired pod is of the newest template and available, and no other pod is left."""
    desired = deployment.spec.replicas
    return counts.updated_replicas == counts.replicas == counts.available_replicas == desired


def _progressing(
    deployment: Deployment,
    counts: DeploymentStatus,
    current: tuple[Condition, ...],
    new: ReplicaSet | None,
    draft: StatusDraft,
    now: dt.datetime,
) -> tuple[Condition, ...]:
    """Return the conditions `current` with the Progressing condition up to date."""
    if deployment.spec.progress_deadline_seconds >= NO_DEADLINE:
        return conditions.drop(current, PROGRESSING)
    previous = conditions.find(current, PROGRESSING)
    paused = previous is not None and previous.reason == PAUSED

    def verdict(status: str, reason: str, message: str) -> tuple[Condition, ...]:
        return conditions.put(
            current, conditions.build(current, PROGRESSING, status, reason, message, now, updated=True)
        )

    stuck = previous is not None and previous.reason == TIMED_OUT
    has_progress = bool(draft.created) or complete(deployment, counts) or _made_progress(deployment.status, counts)
    if stuck and (deployment.spec.paused or not has_progress):
        return current
    if deployment.spec.paused:
        return current if paused else verdict("Unknown", PAUSED, "Deployment is paused")
    if paused:
        return verdict("Unknown", RESUMED, "Deployment is resumed")
    if draft.failure is not None and draft.failure.kind == "ReplicaSet" and draft.failure.verb == "create":
        return verdict("False", "ReplicaSetCreateError", draft.failure.message)
    if draft.created:
        return verdict("True", "NewReplicaSetCreated", f'Created new replica set "{draft.created}"')
    subject = f'ReplicaSet "{new.name}"' if new is not None else f'Deployment "{deployment.name}"'
    if draft.existing and (previous is None or (previous.reason == DONE and subject not in previous.message)):
        return verdict("True", "FoundNewReplicaSet", f'Found new replica set "{draft.existing}"')
    if counts.replicas == counts.updated_replicas and previous is not None and previous.reason == DONE:
        return current
    if complete(deployment, counts):
        return verdict("True", DONE, f"{subject} has successfully progressed.")
    if _made_progress(deployment.status, counts):
        message = f"{subject} is progressing."
        progressed = conditions.build(current, PROGRESSING, "True", "ReplicaSetUpdated", message, now, updated=True)
        return conditions.put(current, msgspec.structs.replace(progressed, last_update_time=rfc3339(now)))
    if previous is not None and is_future(previous.last_update_time, now):  # restart the deadline
        return conditions.put(current, msgspec.structs.replace(previous, last_update_time=rfc3339(now)))
    deadline = _deadline(deployment, previous) if previous is not None else None
    if deadline is not None and now >= deadline:
        return verdict("False", TIMED_OUT, f"{subject} has timed out progressing.")
    return current


def _made_progress(before: DeploymentStatus, after: DeploymentStatus) -> bool:
    """Whether the rollout made progress: more new pods, fewer old ones, more ready or available."""
    return (
        after.updated_replicas > before.updated_replicas
        or after.replicas - after.updated_replicas < before.replicas - before.updated_replicas
        or after.ready_replicas > before.ready_replicas
        or after.available_replicas > before.available_replicas
    )


def _deadline(deployment: Deployment, previous: Condition) -> dt.datetime | None:
    """Return the progress deadline, or None if no rollout is in progress."""
    if previous.reason in (DONE, TIMED_OUT, PAUSED) or not previous.last_update_time:
        return None
    return parse_time(previous.last_update_time) + dt.timedelta(seconds=deployment.spec.progress_deadline_seconds)


def _requeue_at_deadline(deployment: Deployment, status: DeploymentStatus, now: dt.datetime, plan: Plan) -> None:
    previous = conditions.find(status.conditions, PROGRESSING)
    if previous is None or deployment.spec.paused or complete(deployment, status):
        return
    deadline = _deadline(deployment, previous)
    if deadline is not None:
        plan.again(max((deadline - now).total_seconds(), 0.0) + 0.001)


def _failure(
    current: tuple[Condition, ...],
    new: ReplicaSet | None,
    old: Sequence[ReplicaSet],
    draft: StatusDraft,
    now: dt.datetime,
) -> tuple[Condition, ...]:
    """Update the ReplicaFailure condition by copying it from a ReplicaSet, preferring the newest."""
    for rs in (new, *old):
        failure = conditions.find(rs.status.conditions, FAILURE) if rs is not None else None
        if failure is not None and failure.status == "True":
            reported = conditions.find(current, FAILURE)
            if reported is not None and (reported.status, reported.reason) == (failure.status, failure.reason):
                return current
            verdict = conditions.build(current, FAILURE, "True", failure.reason, failure.message, now, updated=True)
            return conditions.put(current, verdict)
    if draft.failure is not None and draft.failure.kind == "ReplicaSet" and draft.failure.verb == "create":
        verdict = conditions.build(current, FAILURE, "True", "FailedCreate", draft.failure.message, now, updated=True)
        return conditions.put(current, verdict)
    return conditions.drop(current, FAILURE)
