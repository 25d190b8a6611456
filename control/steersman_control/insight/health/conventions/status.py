"""Weighs the signs of a status."""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.conventions import conditions, fields, runs
from steersman_control.insight.health.conventions.signs import NOT_UNDERSTOOD, Sign
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, waiting, worst
from steersman_control.registry import Resource


def of_resource(resource: Resource, document: Document, cluster: Cluster) -> Health:
    """Judge an object by its status."""
    return of_sign(decisive_sign(resource, document, cluster))


def of_sign(sign: Sign | None) -> Health:
    if sign is None:
        return HEALTHY
    return sign.health._replace(message=sign.health.message or f"it has {sign.source}")


def decisive_sign(resource: Resource, document: Document, cluster: Cluster) -> Sign | None:
    """Return the sign that decides an object's health, or None if the object is healthy."""
    sign = _own_sign(document, cluster, has_subresource=expects_status(resource))
    if sign is None or sign.health == HEALTHY:
        return None
    if sign.health.reason is Reason.NOT_UNDERSTOOD and not resource.is_custom:
        return None  # all failures of built-in kinds follow the conventions
    if sign.health.reason is Reason.FAILED and _is_superseded(document, cluster):
        return Sign(fine(Reason.COMPLETED, "it has failed, but a later run has succeeded"), sign.source)
    return sign


def is_in_progress(document: Document, cluster: Cluster) -> bool:
    sign = _own_sign(document, cluster, has_subresource=False)
    return sign is not None and sign.health.state is State.WAITING


def expects_status(resource: Resource) -> bool:
    return resource.is_custom and "status" in resource.subresources


def _is_superseded(document: Document, cluster: Cluster) -> bool:
    """Whether a later run of the same task has succeeded."""
    task = runs.task_of(document)
    if not task:
        return False
    metadata = document["metadata"]
    kind = f"{document['apiVersion']}/{document['kind']}"
    successes = cluster.shared(_last_successes, kind, metadata.get("namespace", ""))
    return successes.get(task, "") > str(metadata.get("creationTimestamp"))


def _last_successes(kind: str, namespace: str, cluster: Cluster) -> dict[str, str]:
    """Return when the last successful run of each task was created."""
    times: dict[str, str] = {}
    for document in cluster.objects.list(kind, namespace):
        if not runs.has_succeeded(document.get("status")):
            continue
        sign = _own_sign(document, cluster, has_subresource=False)
        if sign is not None and sign.health in (HEALTHY, NOT_UNDERSTOOD):
            task = runs.task_of(document)
            times[task] = max(times.get(task, ""), document["metadata"].get("creationTimestamp", ""))
    return times


def _own_sign(document: Document, cluster: Cluster, *, has_subresource: bool) -> Sign | None:
    """Weigh the signs of one object.

    A reported failure comes first. Then a stop that the user has asked for explains why the object is not ready.
    Only a sign of success makes it healthy: the absence of a failure that we can read is no evidence.
    """
    status = document.get("status")
    spec = document.get("spec")
    if not isinstance(status, dict) or status in ({}, {"observedGeneration": -1}):  # the second is a schema's default
        no_status = unknown(Reason.NO_STATUS, "no controller has reported its status")
        return Sign(no_status, "no status") if has_subresource else None
    changed = _last_change(document)
    signs = []
    if fields.may_be_stopped(spec, status):  # nothing is Available without replicas
        others = [entry for entry in conditions.conditions_of(status) if entry.get("type") != "Available"]
        status = {**status, "conditions": others}
        signs.append(Sign(NOT_UNDERSTOOD, "0 replicas", is_partial=True))
    signs += [*conditions.signs_of(status, cluster), *fields.signs_of(status, changed, cluster)]
    signs += filter(None, [fields.of_replicas(spec, status, changed, cluster), _of_suspension(spec)])
    signs = _counted(signs, status)
    for reason in (Reason.FAILED, Reason.STOPPED):
        matching = [sign for sign in signs if sign.health.reason is reason]
        if matching:
            return next((sign for sign in matching if sign.health.message), matching[0])
    signs = signs or [Sign(NOT_UNDERSTOOD, "a status without a known condition, phase or count")]
    if has_subresource:  # without a status subresource, each report is a new generation
        signs = [*filter(None, [_of_generation(document, status, changed, cluster)]), *signs]
    health = worst(sign.health for sign in signs)
    return next(sign for sign in signs if sign.health is health)


def _counted(signs: list[Sign], status: dict[str, Any]) -> list[Sign]:
    """Leave out the signs that the status outweighs by what it says about the whole object."""
    signs = [sign for sign in signs if not (sign.is_partial and sign.health.reason is Reason.STOPPED)]
    is_ready = conditions.is_ready(status)
    if is_ready is False or not (is_ready or fields.is_ready(status)):
        return signs
    counted = [sign for sign in signs if not sign.is_partial or sign.health == HEALTHY]
    # Nothing says whether the failure of a part matters. A phase such as Running says even less than Ready does.
    doubts = [sign for sign in signs if sign.is_partial and sign.health != HEALTHY]
    if is_ready:
        counted = [sign for sign in counted if sign.health != NOT_UNDERSTOOD]
        doubts = [sign for sign in doubts if sign.health.state is State.WRONG]
    return counted + [Sign(NOT_UNDERSTOOD, sign.source) for sign in doubts]


def _of_suspension(spec: Any) -> Sign | None:
    for name in ("suspend", "suspended", "paused"):
        if isinstance(spec, dict) and spec.get(name) is True:
            return Sign(fine(Reason.STOPPED, f"spec.{name} is true"), f"spec.{name}")
    return None


def _of_generation(document: Document, status: dict[str, Any], changed: str, cluster: Cluster) -> Sign | None:
    """Notice a status that describes an earlier spec."""
    generation = document["metadata"].get("generation")
    holders = (status, *conditions.conditions_of(status))
    observed = [value for holder in holders if type(value := holder.get("observedGeneration")) is int and value > 0]
    if not observed or not generation or max(observed) >= generation:
        return None
    judge = unknown if cluster.has_passed(conditions.SETTLE_S, changed) else waiting
    message = (
        f"no controller has handled its last change: its status is about generation {max(observed)} of {generation}"
    )
    return Sign(judge(Reason.NOT_OBSERVED, message), "an outdated status")


def _last_change(document: Document) -> str:
    """Return when an object was created, or was last changed apart from its status."""
    metadata = document["metadata"]
    times = [metadata.get("creationTimestamp") or ""]
    for entry in metadata.get("managedFields") or ():
        if entry.get("subresource") != "status":
            times.append(entry.get("time") or "")
    return str(max(times))
