"""A Deployment whose rollout missed its deadline is rolled back automatically, if it asks for that.

With the annotation `steersman.io/rollback: "true"`, a template whose pods made no progress for progressDeadlineSeconds
gives way to the newest one that still has available pods, else to the newest of the others. The template that failed is
noted on the Deployment, so that it is never rolled back to, and two that both fail do not take turns.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from control.controllers.framework import conditions
from control.controllers.workloads import rollout
from control.controllers.workloads.deployment_status import PROGRESSING, TIMED_OUT
from control.views import Deployment, ReplicaSet
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Patch, Plan, RecordEvent
from steersman_common.annotations import ROLLBACK, ROLLED_BACK

MAX_FAILED_NAMES: Final = 10  # how many names of failed ReplicaSets are noted; the same as the number of revisions kept


def target(deployment: Deployment, new: ReplicaSet | None, old: Sequence[ReplicaSet]) -> ReplicaSet | None:
    """The ReplicaSet whose template takes over; None: the Deployment does not ask for it, is still progressing, or has
    no other.
    """
    if deployment.metadata.annotations.get(ROLLBACK) != "true" or new is None or deployment.spec.paused:
        return None
    progressing = conditions.find(deployment.status.conditions, PROGRESSING)
    if progressing is None or progressing.reason != TIMED_OUT or f'"{new.name}"' not in progressing.message:
        return None
    failed = _failed(deployment)
    others = [one for one in old if not one.deleting and one.name not in failed]
    return max(
        others,
        key=lambda one: (one.status.available_replicas > 0, rollout.revision(one.metadata.annotations)),
        default=None,
    )


def go_back(deployment: Deployment, new: ReplicaSet, to: ReplicaSet, plan: Plan) -> None:
    """Put an older template in the place of the one that failed."""
    about, number = reference(deployment), rollout.revision(to.metadata.annotations)
    failed = ",".join((*_failed(deployment), new.name)[-MAX_FAILED_NAMES:])
    patch: list[dict[str, Any]] = [
        {"op": "test", "path": "/metadata/uid", "value": deployment.uid},
        {"op": "replace", "path": "/spec/template", "value": rollout.template_document(to.spec.template)},
        {"op": "add", "path": f"/metadata/annotations/{ROLLED_BACK.replace('/', '~1')}", "value": failed},
    ]
    message = f'Rolled back to revision {number}: ReplicaSet "{new.name}" made no progress within its deadline'
    plan.add(
        Patch(
            Deployment,
            deployment.name,
            patch,
            deployment.namespace,
            format="json",
            done=RecordEvent(about, WARNING, "DeploymentRollback", message),
        ),
        message,
    )


def _failed(deployment: Deployment) -> tuple[str, ...]:
    return tuple(filter(None, deployment.metadata.annotations.get(ROLLED_BACK, "").split(",")))
