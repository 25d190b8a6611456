"""The core group's older workloads: ReplicationController and PodTemplate.

A ReplicationController's selector is a plain map of labels, not a LabelSelector. It defaults to the template's labels.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman.document import Document
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.apps import REPLICA_COLUMNS, replica_row
from steersman_control.registry.kinds.core import NAME
from steersman_control.registry.kinds.pods.defaults import default_template
from steersman_control.registry.kinds.pods.validation import validate_template
from steersman_control.registry.kinds.pods.warnings import of_template
from steersman_control.registry.kinds.statuses import validate_workload_status
from steersman_control.registry.metadata import validate_labels
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import selector_text


def _default_controller(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("replicas", 1)
    template = spec.setdefault("template", {})
    default_template(template)
    labels = template["metadata"].get("labels")
    if labels:
        if not spec.get("selector"):
            spec["selector"] = dict(labels)
        document["metadata"].setdefault("labels", dict(labels))


def _validate_controller(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.at_least("spec.minReadySeconds", spec.get("minReadySeconds"), 0)
    selector, template = spec.get("selector"), spec["template"]
    if not selector:
        errors.required("spec.selector")
    errors.at_least("spec.replicas", spec["replicas"], 0)
    labels = template.get("metadata", {}).get("labels", {})
    if selector:
        validate_labels(selector, "spec.selector", errors)
        if not selector.items() <= labels.items():
            errors.invalid("spec.template.metadata.labels", labels, "`selector` does not match template `labels`")
    validate_template(template, "spec.template", errors)
    policy = template["spec"].get("restartPolicy")
    if policy != "Always":
        errors.unsupported("spec.template.spec.restartPolicy", policy, ("Always",))
    if "activeDeadlineSeconds" in template["spec"]:
        errors.forbidden(
            "spec.template.spec.activeDeadlineSeconds",
            "pods of a ReplicationController must run until they are deleted",
        )


def _controller_row(document: Document, now: dt.datetime) -> list[Any]:
    return replica_row(document, {"matchLabels": document["spec"].get("selector", {})}, now)


REPLICATION_CONTROLLERS = Resource(
    group="",
    version="v1",
    kind="ReplicationController",
    plural="replicationcontrollers",
    short_names=("rc",),
    categories=("all",),
    subresources=("status", "scale"),
    default=_default_controller,
    validate=_validate_controller,
    warn=of_template("spec", "template"),
    validate_status=validate_workload_status,
    initial_status=lambda _: {"replicas": 0},
    columns=REPLICA_COLUMNS,
    row=_controller_row,
    selectable={"status.replicas": "0"},
    has_generation=True,
    propagation="Orphan",
)


def _default_pod_template(document: Document) -> None:
    default_template(document.setdefault("template", {}))


def _pod_template_row(document: Document, _now: dt.datetime) -> list[Any]:
    template = document["template"]
    containers = template["spec"]["containers"]
    return [
        document["metadata"]["name"],
        ",".join(container.get("name", "") for container in containers),
        ",".join(container.get("image", "") for container in containers),
        selector_text(template["metadata"].get("labels", {})),
    ]


POD_TEMPLATES = Resource(
    group="",
    version="v1",
    kind="PodTemplate",
    plural="podtemplates",
    default=_default_pod_template,
    validate=lambda document, errors: validate_template(document["template"], "template", errors),
    warn=of_template("template", named=False),
    columns=(
        NAME,
        Column("Containers", description="Names of the containers"),
        Column("Images", description="Images of the containers"),
        Column("Pod Labels", description="Labels of the pods created from the template"),
    ),
    row=_pod_template_row,
    has_generation=True,
)

RESOURCES = (REPLICATION_CONTROLLERS, POD_TEMPLATES)
