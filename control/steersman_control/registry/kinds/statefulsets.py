"""The group apps/v1, continued: StatefulSet, DaemonSet, ControllerRevision.

Source: Kubernetes' apps defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Mapping
from itertools import zip_longest
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_common.pods.daemonsets import TEMPLATE_GENERATION
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import REFUSED_BY_KUBERNETES, ErrorList, at
from steersman_control.registry.kinds.apps import (
    DEFAULT_HISTORY_LIMIT,
    TEMPLATE_COLUMNS,
    is_zero,
    template_cells,
    validate_count,
    validate_pod_owner,
    validate_share,
)
from steersman_control.registry.kinds.claims import default_claim_spec, validate_claim_spec, without_empty_groups
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.defaults import default_template
from steersman_control.registry.kinds.pods.warnings import empty_volume_mode, fractional_bytes, of_template
from steersman_control.registry.kinds.statuses import validate_workload_status
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import NONE, created, selector_text

# --- StatefulSet ----------------------------------------------------------------------------------------------------

RETENTION: Final = ("Retain", "Delete")
CLAIM_TYPE: Final = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
PORTABLE_NAME_MAX: Final = 52  # characters; in Kubernetes, the name and a hash must fit into a label value
MUTABLE_FIELDS: Final = (  # the fields of a StatefulSet's spec that an update may change
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
)


def _default_stateful_set(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if not spec.get("podManagementPolicy"):
        spec["podManagementPolicy"] = "OrderedReady"
    strategy = spec.setdefault("updateStrategy", {})
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
        strategy.setdefault("rollingUpdate", {})
    if strategy["type"] == "RollingUpdate" and "rollingUpdate" in strategy:
        strategy["rollingUpdate"].setdefault("partition", 0)
    retention = spec.setdefault("persistentVolumeClaimRetentionPolicy", {})
    for name in ("whenDeleted", "whenScaled"):
        if not retention.get(name):
            retention[name] = "Retain"
    spec.setdefault("replicas", 1)
    spec.setdefault("revisionHistoryLimit", DEFAULT_HISTORY_LIMIT)
    default_template(spec.setdefault("template", {}))
    for claim in spec.get("volumeClaimTemplates", ()):
        claim.update(CLAIM_TYPE)
        default_claim_spec(claim.setdefault("spec", {}))
        claim["spec"].setdefault("resources", {})
        claim.setdefault("status", {}).setdefault("phase", "Pending")


def _validate_stateful_set(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    if spec["podManagementPolicy"] not in ("OrderedReady", "Parallel"):
        errors.invalid("spec.podManagementPolicy", spec["podManagementPolicy"], "must be 'OrderedReady' or 'Parallel'")
    strategy, rolling = spec["updateStrategy"], spec["updateStrategy"].get("rollingUpdate")
    match strategy["type"]:
        case "OnDelete" if rolling is not None:
            errors.invalid(
                "spec.updateStrategy.rollingUpdate", rolling, "only allowed for updateStrategy 'RollingUpdate'"
            )
        case "RollingUpdate" if rolling is not None:
            errors.at_least("spec.updateStrategy.rollingUpdate.partition", rolling.get("partition"), 0)
            _validate_unavailable(rolling, errors)
        case "OnDelete" | "RollingUpdate":
            pass
        case other:
            errors.invalid("spec.updateStrategy", other, "must be 'RollingUpdate' or 'OnDelete'")
    for name, value in spec["persistentVolumeClaimRetentionPolicy"].items():
        errors.one_of(f"spec.persistentVolumeClaimRetentionPolicy.{name}", value, RETENTION)
    errors.at_least("spec.replicas", spec["replicas"], 0)
    errors.at_least("spec.minReadySeconds", spec.get("minReadySeconds"), 0)
    errors.at_least("spec.ordinals.start", spec.get("ordinals", {}).get("start"), 0)
    if spec.get("serviceName"):
        errors.format("spec.serviceName", spec["serviceName"], formats.dns_label(spec["serviceName"]))
    validate_pod_owner(spec, "statefulset", errors)
    _validate_pod_names(document["metadata"].get("name", ""), spec, errors)
    if not document["metadata"].get("resourceVersion"):
        # Only at creation: claim templates cannot be corrected later, and must not block other changes.
        for index, claim in enumerate(spec.get("volumeClaimTemplates", ())):
            claim_path = at("spec.volumeClaimTemplates", index)
            if not claim.get("metadata", {}).get("name"):
                errors.required(f"{claim_path}.metadata.name")
            validate_claim_spec(claim["spec"], f"{claim_path}.spec", errors)


def _validate_pod_names(name: str, spec: Mapping[str, Any], errors: ErrorList) -> None:
    """Refuse a name that leaves no room for the ordinal. Kubernetes accepts it, and then fails to create the pods."""
    last = spec.get("ordinals", {}).get("start", 0) + spec["replicas"] - 1
    if spec["replicas"] > 0 and len(f"{name}-{last}") > formats.LABEL_MAX:
        limit = f"must be no more than {formats.LABEL_MAX} characters"
        errors.invalid("metadata.name", name, f"the pods' host names (this name, '-' and the ordinal) {limit}")
    elif name and not formats.dns_subdomain(name):
        with errors.stricter():
            errors.format("metadata.name", name, formats.dns_label(name))


def _validate_unavailable(rolling: Mapping[str, Any], errors: ErrorList) -> None:
    value, path = rolling.get("maxUnavailable"), "spec.updateStrategy.rollingUpdate.maxUnavailable"
    if value is None:
        return
    validate_count(path, value, errors)
    if is_zero(value):
        errors.invalid(path, value, "cannot be 0")
    with errors.stricter():
        validate_share(path, value, errors)


def _validate_stateful_set_update(new: Document, old: Document, errors: ErrorList) -> None:
    before, after = ({k: v for k, v in document["spec"].items() if k not in MUTABLE_FIELDS} for document in (old, new))
    if "volumeClaimTemplates" in after:
        templates = before["volumeClaimTemplates"] = _claim_templates(old)
        after["volumeClaimTemplates"] = [
            _without_expansion(*pair) for pair in zip_longest(_claim_templates(new), templates)
        ]
    changed = sorted(name for name in {*before, *after} if before.get(name) != after.get(name))
    if changed:
        errors.forbidden(
            "spec",
            f"{', '.join(changed)} may not change: only {', '.join(map(repr, MUTABLE_FIELDS[:-1]))} and "
            f"{MUTABLE_FIELDS[-1]!r} may",
        )


def _claim_templates(stateful_set: Document) -> list[Document]:
    """Return the claim templates to compare. Earlier releases stored any apiVersion and kind in them."""
    claims = stateful_set["spec"].get("volumeClaimTemplates", ())
    return [claim | CLAIM_TYPE | {"spec": without_empty_groups(claim.get("spec", {}))} for claim in claims]


def _stateful_set_warnings(document: Document, old: Document | None) -> list[str]:
    warnings = of_template("spec", "template", named=False)(document, old)
    old_claims = _claim_templates(old) if old is not None else []
    for index, (claim, old_claim) in enumerate(zip_longest(_claim_templates(document), old_claims)):
        path = f"{at('spec.volumeClaimTemplates', index)}.spec"
        warnings += fractional_bytes(claim["spec"].get("resources", {}), f"{path}.resources")
        warnings += empty_volume_mode(claim["spec"], path)
        if _without_expansion(claim, old_claim) != claim:
            warnings.append(
                f"{path}.resources.requests.storage: the size of a claim template has changed. {REFUSED_BY_KUBERNETES}"
            )
    if document["spec"]["revisionHistoryLimit"] < 0:
        warnings.append(
            "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended"
        )
    if old is None and len(document["metadata"]["name"]) > PORTABLE_NAME_MAX:
        warnings.append(
            f"metadata.name: has more than {PORTABLE_NAME_MAX} characters, so Kubernetes would refuse to create the pods"
        )
    return warnings


def _without_expansion(claim: Document | None, old: Document | None) -> Document | None:
    """Reset a claim template's size to its old value if it has grown, so that an expansion passes validation."""
    if claim is None or old is None:
        return claim
    sizes = [template["spec"].get("resources", {}).get("requests", {}).get("storage") for template in (claim, old)]
    if None in sizes or quantity.parse(sizes[0]) <= quantity.parse(sizes[1]):
        return claim
    resources = claim["spec"]["resources"]
    old_size = {**resources, "requests": {**resources["requests"], "storage": sizes[1]}}
    return {**claim, "spec": {**claim["spec"], "resources": old_size}}


def _stateful_set_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    return [
        document["metadata"]["name"],
        f"{status.get('readyReplicas', 0)}/{spec['replicas']}",
        created(document, now),
        *template_cells(spec)[:2],
    ]


STATEFUL_SETS = Resource(
    group="apps",
    version="v1",
    kind="StatefulSet",
    plural="statefulsets",
    short_names=("sts",),
    categories=("all",),
    subresources=("status", "scale"),
    default=_default_stateful_set,
    validate=_validate_stateful_set,
    warn=_stateful_set_warnings,
    validate_status=validate_workload_status,
    validate_update=_validate_stateful_set_update,
    initial_status=lambda _: {"replicas": 0, "availableReplicas": 0},
    columns=(
        NAME,
        Column("Ready", description="Ready pods out of the desired number"),
        AGE,
        *TEMPLATE_COLUMNS[:2],
    ),
    row=_stateful_set_row,
    has_generation=True,
)

# --- DaemonSet ------------------------------------------------------------------------------------------------------

_GENERATION_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,18}")  # fits into the 64 bits that Kubernetes has for it


def _default_daemon_set(document: Document) -> None:
    spec = document.setdefault("spec", {})
    strategy = spec.setdefault("updateStrategy", {})
    if not strategy.get("type"):
        strategy["type"] = "RollingUpdate"
    if strategy["type"] == "RollingUpdate":
        rolling = strategy.setdefault("rollingUpdate", {})
        rolling.setdefault("maxUnavailable", 1)
        rolling.setdefault("maxSurge", 0)
    spec.setdefault("revisionHistoryLimit", DEFAULT_HISTORY_LIMIT)
    default_template(spec.setdefault("template", {}))


def _template_generation(document: Document) -> int:
    """Return the annotation's number, or 1 if it is no positive number. Pods get it as a label."""
    text = document["metadata"].get("annotations", {}).get(TEMPLATE_GENERATION, "")
    return max(int(text), 1) if _GENERATION_NUMBER.fullmatch(text) else 1


def _prepare_daemon_set(document: Document) -> list[str]:
    annotations = document["metadata"].setdefault("annotations", {})
    given = annotations.get(TEMPLATE_GENERATION)
    annotations[TEMPLATE_GENERATION] = str(_template_generation(document))
    if given is None or _GENERATION_NUMBER.fullmatch(given):
        return []
    problem = "replaced by 1, because it is not a number of at most 18 digits; remove it, since the server sets it"
    return [f"metadata.annotations[{TEMPLATE_GENERATION}]: {problem}"]


def _update_template_generation(new: Document, old: Document) -> None:
    """Increment the deprecated template generation annotation if the template changed. Old clients may read it."""
    count = _template_generation(old)
    if new["spec"]["template"] != old["spec"]["template"]:
        count += 1
    new["metadata"].setdefault("annotations", {})[TEMPLATE_GENERATION] = str(count)


def _validate_daemon_set(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    errors.at_least("spec.minReadySeconds", spec.get("minReadySeconds"), 0)
    errors.at_least("spec.revisionHistoryLimit", spec["revisionHistoryLimit"], 0)
    validate_pod_owner(spec, "daemonset", errors)
    strategy = spec["updateStrategy"]
    match strategy["type"]:
        case "OnDelete":
            pass
        case "RollingUpdate":
            _validate_rolling(strategy["rollingUpdate"], errors)
        case other:
            errors.unsupported("spec.updateStrategy", other, ("OnDelete", "RollingUpdate"))


def _validate_rolling(rolling: Mapping[str, Any], errors: ErrorList) -> None:
    path = "spec.updateStrategy.rollingUpdate"
    unavailable, surge = rolling["maxUnavailable"], rolling["maxSurge"]
    for name, value in (("maxUnavailable", unavailable), ("maxSurge", surge)):
        validate_count(f"{path}.{name}", value, errors)
        validate_share(f"{path}.{name}", value, errors)
    if not is_zero(unavailable) and not is_zero(surge):
        errors.invalid(f"{path}.maxSurge", surge, "may not be set when maxUnavailable is non-zero")
    elif is_zero(unavailable) and is_zero(surge):
        errors.required(f"{path}.maxUnavailable", "cannot be 0 when maxSurge is 0")


def _daemon_set_warnings(document: Document, old: Document | None) -> list[str]:
    warn = of_template("spec", "template", named=False)
    if old is not None and document["spec"]["template"] == old["spec"]["template"]:
        return warn(document, document)  # the warnings of an update that changes nothing
    return warn(document, old)


def _daemon_set_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    counts = (
        "desiredNumberScheduled",
        "currentNumberScheduled",
        "numberReady",
        "updatedNumberScheduled",
        "numberAvailable",
    )
    return [
        document["metadata"]["name"],
        *(status.get(name, 0) for name in counts),
        selector_text(spec["template"]["spec"].get("nodeSelector", {})),
        created(document, now),
        *template_cells(spec),
    ]


DAEMON_SETS = Resource(
    group="apps",
    version="v1",
    kind="DaemonSet",
    plural="daemonsets",
    short_names=("ds",),
    categories=("all",),
    subresources=("status",),
    default=_default_daemon_set,
    prepare_for_create=_prepare_daemon_set,
    prepare_for_update=_update_template_generation,
    validate=_validate_daemon_set,
    warn=_daemon_set_warnings,
    validate_status=validate_workload_status,
    validate_update=immutable("spec.selector"),
    initial_status=lambda _: {
        "currentNumberScheduled": 0,
        "numberMisscheduled": 0,
        "desiredNumberScheduled": 0,
        "numberReady": 0,
    },
    columns=(
        NAME,
        Column("Desired", "integer", "Number of nodes that should run the pod"),
        Column("Current", "integer", "Number of nodes that run the pod"),
        Column("Ready", "integer", "Number of nodes where the pod is ready"),
        Column("Up-to-date", "integer", "Number of nodes whose pod has the latest template"),
        Column("Available", "integer", "Number of nodes where the pod has been ready for minReadySeconds"),
        Column("Node Selector", description="Labels that a node must have to run the pod"),
        AGE,
        *TEMPLATE_COLUMNS,
    ),
    row=_daemon_set_row,
    has_generation=True,
)

# --- ControllerRevision ---------------------------------------------------------------------------------------------


def _validate_revision(document: Document, errors: ErrorList) -> None:
    errors.at_least("revision", document.get("revision", 0), 0)
    if document.get("data") is None:
        errors.required("data", "data is mandatory")
    elif not isinstance(document["data"], dict):
        with errors.stricter():
            errors.required("data", "data must be a valid JSON object")


def _validate_revision_update(new: Document, old: Document, errors: ErrorList) -> None:
    if new.get("data") != old.get("data"):
        errors.invalid("data", "", "field is immutable")


def _revision_row(document: Document, now: dt.datetime) -> list[Any]:
    owners = document["metadata"].get("ownerReferences", ())
    owner = next((reference for reference in owners if reference.get("controller")), None)
    controller = NONE
    if owner is not None:
        group = owner["apiVersion"].rpartition("/")[0]
        controller = f"{owner['kind'].lower()}{f'.{group}' if group else ''}/{owner['name']}"
    return [document["metadata"]["name"], controller, document.get("revision", 0), created(document, now)]


def _default_revision(document: Document) -> None:
    document.setdefault("revision", 0)


CONTROLLER_REVISIONS = Resource(
    group="apps",
    version="v1",
    kind="ControllerRevision",
    plural="controllerrevisions",
    default=_default_revision,
    validate=_validate_revision,
    validate_update=_validate_revision_update,
    columns=(
        NAME,
        Column("Controller", description="The controller that owns the revision"),
        Column("Revision", "string", "Revision number"),
        AGE,
    ),
    row=_revision_row,
)

RESOURCES = (STATEFUL_SETS, DAEMON_SETS, CONTROLLER_REVISIONS)
