"""Rolls a Deployment back when its rollout exceeds progressDeadlineSeconds.

A Deployment opts in with the annotation `steersman.io/rollback: "true"`. It returns to the newest revision that has
available pods, or else to the newest other revision. Failed ReplicaSets are recorded on the Deployment and are not
rollback targets, so two failing templates do not alternate.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Patch, Plan, RecordEvent
from steersman_common.annotations import ROLLBACK, ROLLED_BACK
from steersman_control.controllers.framework import conditions
from steersman_control.controllers.workloads import rollout
from steersman_control.controllers.workloads.deployment_status import PROGRESSING, TIMED_OUT
from steersman_control.views.kinds import Deployment, ReplicaSet

MAX_FAILED_NAMES: Final = 10  # failed ReplicaSets that are recorded; the same as the default revisionHistoryLimit


def target(deployment: Deployment, new: ReplicaSet | None, old: Sequence[ReplicaSet]) -> ReplicaSet | None:
    """Return the ReplicaSet to roll back to, or None if no rollback is enabled, due or possible."""
    if deployment.metadata.annotations.get(ROLLBACK) != "true" or new is None or deployment.spec.paused:
        return None
    progressing = conditions.find(deployment.status.conditions, PROGRESSING)
    if progressing is None or progressing.reason != TIMED_OUT or f'"{new.name}"' not in progressing.message:
        return None
    failed = _failed_names(deployment)
    candidates = [rs for rs in old if not rs.deleting and rs.name not in failed]
    return max(
        candidates,
        key=lambda rs: (rs.status.available_replicas > 0, rollout.revision(rs.metadata.annotations)),
        default=None,
    )


def roll_back(deployment: Deployment, new: ReplicaSet, previous: ReplicaSet, plan: Plan) -> None:
    """Restore the template of `previous`, and record `new` as failed."""
    event_ref, revision = reference(deployment), rollout.revision(previous.metadata.annotations)
    failed = ",".join((*_failed_names(deployment), new.name)[-MAX_FAILED_NAMES:])
    patch: list[dict[str, Any]] = [
        {"op": "test", "path": "/metadata/uid", "value": deployment.uid},
        {"op": "replace", "path": "/spec/template", "value": rollout.template_document(previous.spec.template)},
        {"op": "add", "path": f"/metadata/annotations/{ROLLED_BACK.replace('/', '~1')}", "value": failed},
        # Causes a conflict if the Deployment has changed, because its template may have been fixed.
        {"op": "add", "path": "/metadata/resourceVersion", "value": deployment.metadata.resource_version},
    ]
    message = f'Rolled back to revision {revision}: ReplicaSet "{new.name}" made no progress within its deadline'
    plan.add(
        Patch(
            Deployment,
            deployment.name,
            patch,
            deployment.namespace,
            format="json",
            done=RecordEvent(event_ref, WARNING, "DeploymentRollback", message),
        ),
        message,
    )


def _failed_names(deployment: Deployment) -> tuple[str, ...]:
    return tuple(filter(None, deployment.metadata.annotations.get(ROLLED_BACK, "").split(",")))
