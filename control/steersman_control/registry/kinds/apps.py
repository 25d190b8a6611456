"""The group apps/v1: ReplicaSet and Deployment."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.defaults import default_template
from steersman_control.registry.kinds.pods.validation import validate_template
from steersman_control.registry.kinds.pods.warnings import of_template
from steersman_control.registry.kinds.statuses import validate_workload_status
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.selectors import parsed, validate_selector
from steersman_control.registry.tables import NONE, created

DEFAULT_MAX_SURGE = DEFAULT_MAX_UNAVAILABLE = "25%"
DEFAULT_HISTORY_LIMIT = 10  # old revisions to keep
DEFAULT_PROGRESS_DEADLINE_S = 600  # a rollout without progress for this long counts as failed

TEMPLATE_COLUMNS = (
    Column("Containers", priority=1, description="Names of the containers"),
    Column("Images", priority=1, description="Images of the containers"),
    Column("Selector", priority=1, description="Label selector for the pods"),
)


def template_cells(spec: Mapping[str, Any]) -> list[Any]:
    """Return the cells of `TEMPLATE_COLUMNS` for a workload."""
    containers = spec.get("template", {}).get("spec", {}).get("containers", ())
    selector = spec.get("selector")
    return [
        ",".join(container.get("name", "") for container in containers),
        ",".join(container.get("image", "") for container in containers),
        str(parsed(selector)) if selector else NONE,
    ]


def validate_pod_owner(spec: Mapping[str, Any], kind: str, errors: ErrorList) -> None:
    """Validate a workload's selector and pod template, and check that the selector matches the template."""
    selector, template = spec.get("selector"), spec["template"]
    error_count = errors.binding_count
    if selector is not None:
        validate_selector(selector, "spec.selector", errors)
    valid = errors.binding_count == error_count
    if selector is None:
        if kind != "daemonset":
            errors.required("spec.selector")
    elif not selector.get("matchLabels") and not selector.get("matchExpressions"):
        errors.invalid("spec.selector", selector, f"empty selector is invalid for {kind}")
    if valid:
        labels = template.get("metadata", {}).get("labels", {})
        if not parsed(selector).matches(labels):
            errors.invalid("spec.template.metadata.labels", labels, "`selector` does not match template `labels`")
    elif kind != "daemonset":
        errors.invalid("spec.selector", selector, "invalid label selector")
        return
    pod = template["spec"]
    validate_template(_with_stateful_fields(spec) if kind == "statefulset" else template, "spec.template", errors)
    if pod.get("restartPolicy") != "Always":
        errors.unsupported("spec.template.spec.restartPolicy", pod.get("restartPolicy"), ("Always",))
    if "activeDeadlineSeconds" in pod:
        errors.forbidden(
            "spec.template.spec.activeDeadlineSeconds", f"pods of a {kind} must run until they are deleted"
        )


def _with_stateful_fields(spec: Mapping[str, Any]) -> Document:
    """Return a StatefulSet's template with its claims as volumes, and without the fields that its controller replaces."""
    template = spec["template"]
    pod = {name: value for name, value in template["spec"].items() if name not in ("hostname", "subdomain")}
    claims = dict.fromkeys(claim.get("metadata", {}).get("name") for claim in spec.get("volumeClaimTemplates", ()))
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims if name]
    volumes += [volume for volume in pod.get("volumes", ()) if volume.get("name") not in claims]
    return {**template, "spec": {**pod, "volumes": volumes}}


def _default_replica_set(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    default_template(spec.setdefault("template", {}))


def _validate_replica_set(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.at_least("spec.replicas", spec["replicas"], 0)
    errors.at_least("spec.minReadySeconds", spec.get("minReadySeconds"), 0)
    validate_pod_owner(spec, "replicaset", errors)


REPLICA_COLUMNS = (
    NAME,
    Column("Desired", "integer", "Desired number of pods"),
    Column("Current", "integer", "Current number of pods"),
    Column("Ready", "integer", "Number of ready pods"),
    AGE,
    *TEMPLATE_COLUMNS,
)


def replica_row(document: Document, selector: Any, now: dt.datetime) -> list[Any]:
    """Return the cells of `REPLICA_COLUMNS` for a ReplicaSet or ReplicationController."""
    spec, status = document["spec"], document.get("status", {})
    return [
        document["metadata"]["name"],
        spec["replicas"],
        status.get("replicas", 0),
        status.get("readyReplicas", 0),
        created(document, now),
        *template_cells({**spec, "selector": selector}),
    ]


def _replica_set_row(document: Document, now: dt.datetime) -> list[Any]:
    return replica_row(document, document["spec"].get("selector"), now)


REPLICA_SETS = Resource(
    group="apps",
    version="v1",
    kind="ReplicaSet",
    plural="replicasets",
    short_names=("rs",),
    categories=("all",),
    subresources=("status", "scale"),
    default=_default_replica_set,
    validate=_validate_replica_set,
    warn=of_template("spec", "template"),
    validate_update=immutable("spec.selector"),
    validate_status=validate_workload_status,
    initial_status=lambda _: {"replicas": 0},
    columns=REPLICA_COLUMNS,
    row=_replica_set_row,
    selectable={"status.replicas": "0"},
    has_generation=True,
)


def _default_deployment(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    strategy = spec.setdefault("strategy", {})
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
    if strategy["type"] == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        rolling.setdefault("maxUnavailable", DEFAULT_MAX_UNAVAILABLE)
        rolling.setdefault("maxSurge", DEFAULT_MAX_SURGE)
    spec.setdefault("revisionHistoryLimit", DEFAULT_HISTORY_LIMIT)
    spec.setdefault("progressDeadlineSeconds", DEFAULT_PROGRESS_DEADLINE_S)
    default_template(spec.setdefault("template", {}))


def _validate_deployment(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.at_least("spec.replicas", spec["replicas"], 0)
    errors.at_least("spec.minReadySeconds", spec.get("minReadySeconds"), 0)
    errors.at_least("spec.revisionHistoryLimit", spec["revisionHistoryLimit"], 0)
    errors.at_least("spec.progressDeadlineSeconds", spec["progressDeadlineSeconds"], 0)
    if spec["progressDeadlineSeconds"] <= spec.get("minReadySeconds", 0):
        errors.invalid(
            "spec.progressDeadlineSeconds", spec["progressDeadlineSeconds"], "must be greater than minReadySeconds"
        )
    validate_pod_owner(spec, "deployment", errors)
    _validate_strategy(spec["strategy"], errors)


def _validate_strategy(strategy: Mapping[str, Any], errors: ErrorList) -> None:
    rolling = strategy.get("rollingUpdate")
    match strategy["type"]:
        case "Recreate":
            if rolling is not None:
                errors.forbidden(
                    "spec.strategy.rollingUpdate", "may not be specified when strategy `type` is 'Recreate'"
                )
        case "RollingUpdate":
            assert rolling is not None  # set by defaulting
            unavailable, surge = rolling["maxUnavailable"], rolling["maxSurge"]
            validate_count("spec.strategy.rollingUpdate.maxUnavailable", unavailable, errors)
            validate_count("spec.strategy.rollingUpdate.maxSurge", surge, errors)
            if is_zero(unavailable) and is_zero(surge):
                errors.invalid(
                    "spec.strategy.rollingUpdate.maxUnavailable",
                    unavailable,
                    "may not be 0 when `maxSurge` is 0: the rollout could not replace any pod",
                )
            validate_share("spec.strategy.rollingUpdate.maxUnavailable", unavailable, errors)
        case other:
            errors.unsupported("spec.strategy", other, ("Recreate", "RollingUpdate"))


def validate_count(path: str, value: Any, errors: ErrorList) -> None:
    """Check a number of pods, or a percentage."""
    if isinstance(value, str):
        errors.format(path, value, formats.percentage(value))
    else:
        errors.at_least(path, value, 0)


def validate_share(path: str, value: Any, errors: ErrorList) -> None:
    """Refuse a percentage above 100."""
    if isinstance(value, str) and formats.percentage(value) is None and int(value[:-1]) > 100:
        errors.invalid(path, value, "must not be greater than 100%")


def is_zero(value: Any) -> bool:
    return value == 0 or (isinstance(value, str) and value.rstrip("%").strip("0") == "" and value.endswith("%"))


def _deployment_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    return [
        document["metadata"]["name"],
        f"{status.get('readyReplicas', 0)}/{spec['replicas']}",
        status.get("updatedReplicas", 0),
        status.get("availableReplicas", 0),
        created(document, now),
        *template_cells(spec),
    ]


DEPLOYMENTS = Resource(
    group="apps",
    version="v1",
    kind="Deployment",
    plural="deployments",
    short_names=("deploy",),
    categories=("all",),
    subresources=("status", "scale"),
    default=_default_deployment,
    validate=_validate_deployment,
    warn=of_template("spec", "template"),
    validate_update=immutable("spec.selector"),
    validate_status=validate_workload_status,
    columns=(
        NAME,
        Column("Ready", description="Ready pods out of the desired number"),
        Column("Up-to-date", "string", "Number of pods with the latest template"),
        Column("Available", "string", "Number of pods that have been ready for minReadySeconds"),
        AGE,
        *TEMPLATE_COLUMNS,
    ),
    row=_deployment_row,
    has_generation=True,
    status_metadata=("annotations", "finalizers", "ownerReferences"),
    generation_metadata=("annotations",),  # they are copied to the ReplicaSets
)

RESOURCES = (DEPLOYMENTS, REPLICA_SETS)
