"""The group batch/v1: Job.

A new Job gets a selector and pod labels based on its uid, unless it sets manualSelector.
Source: Kubernetes' batch defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, Literal

import msgspec

from steersman.clock import parse_time
from steersman.document import Document
from steersman.errors import bad_request
from steersman_common.backups.savedobjects import FINISHED_STATUS
from steersman_common.text.durations import human_duration
from steersman_common.wellknown import LEGACY_CONTROLLER_UID
from steersman_control.registry import formats
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import copy_fields
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.apps import TEMPLATE_COLUMNS, template_cells
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.jobstatus import parse_indexes, true_conditions, validate_job_status
from steersman_control.registry.kinds.pods.defaults import default_template
from steersman_control.registry.kinds.pods.updates import revert_node_affinity
from steersman_control.registry.kinds.pods.validation import validate_template
from steersman_control.registry.kinds.pods.warnings import of_template
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.selectors import parsed, validate_selector
from steersman_control.registry.tables import created

PREFIX: Final = "batch.kubernetes.io/"
DEFAULT_BACKOFF_LIMIT: Final = 6  # pod failures that a Job tolerates
UNLIMITED_BACKOFF: Final = (1 << 31) - 1  # the default backoffLimit if backoffLimitPerIndex is set
INDEXED_PARALLELISM_MAX: Final = 100_000
RULES_MAX: Final = 20  # per failure or success policy
EXIT_CODES_MAX: Final = 255
_COUNTS: Final = (
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
)


def _default_job(document: Document) -> None:
    spec = document.setdefault("spec", {})
    if "completions" not in spec and "parallelism" not in spec:
        spec["completions"] = 1
    spec.setdefault("parallelism", 1)
    spec.setdefault("backoffLimit", UNLIMITED_BACKOFF if "backoffLimitPerIndex" in spec else DEFAULT_BACKOFF_LIMIT)
    spec.setdefault("completionMode", "NonIndexed")
    spec.setdefault("suspend", False)
    spec.setdefault("manualSelector", False)
    policy = spec.get("podFailurePolicy")
    spec.setdefault("podReplacementPolicy", "Failed" if policy is not None else "TerminatingOrFailed")
    default_nested_fields(spec)
    _inherit_template_labels(document)


def default_nested_fields(spec: Document) -> None:
    """Set the defaults that a Job's spec also gets inside a CronJob."""
    for rule in (spec.get("podFailurePolicy") or {}).get("rules", ()):
        for condition in rule.get("onPodConditions", ()):
            condition.setdefault("status", "True")
    default_template(spec.setdefault("template", {}))


def _inherit_template_labels(document: Document) -> None:
    """Give a Job without labels its template's labels, including those that are added when the Job is created."""
    labels = document["spec"]["template"]["metadata"].get("labels")
    if labels and not document["metadata"].get("labels"):
        document["metadata"]["labels"] = labels


_Time = Annotated[dt.datetime, msgspec.Meta(tz=True)]
_Count = Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)]


class _Condition(msgspec.Struct, rename="camel", omit_defaults=True):
    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_probe_time: _Time | None = None
    last_transition_time: _Time | None = None


class _FinishedStatus(msgspec.Struct, rename="camel", omit_defaults=True):
    """The status of a finished Job, as the FINISHED_STATUS annotation carries it."""

    conditions: list[_Condition]
    start_time: _Time | None = None
    completion_time: _Time | None = None
    succeeded: _Count = 0
    failed: _Count = 0
    ready: _Count | None = None
    terminating: _Count | None = None
    completed_indexes: str = ""
    failed_indexes: str | None = None
    uncounted_terminated_pods: dict[Literal["succeeded", "failed"], list[str]] | None = None


def _take_finished_status(job: Document) -> None:
    """Give a restored Job its former status. A separate write of the status would race with the controller."""
    annotations = job["metadata"].get("annotations", {})
    if FINISHED_STATUS not in annotations:
        return
    try:
        status = msgspec.to_builtins(msgspec.json.decode(annotations.pop(FINISHED_STATUS), type=_FinishedStatus))
    except msgspec.DecodeError as error:
        raise bad_request(f"the annotation {FINISHED_STATUS} must be a Job's status as JSON: {error}") from None
    if not true_conditions(status) & {"Complete", "Failed"}:
        raise bad_request(f"the annotation {FINISHED_STATUS} must have the condition Complete or Failed")
    job["status"], job["spec"]["suspend"] = status, False
    if not annotations:
        del job["metadata"]["annotations"]


def _prepare_job(document: Document) -> None:
    """Give a new Job its generated selector and pod labels, unless it sets manualSelector."""
    _take_finished_status(document)
    spec, meta = document["spec"], document["metadata"]
    if spec.get("manualSelector"):
        return
    labels = spec["template"]["metadata"].setdefault("labels", {})
    for key, value in _generated_labels(meta).items():
        labels.setdefault(key, value)
    selector = spec.setdefault("selector", {}).setdefault("matchLabels", {})
    selector.setdefault(f"{PREFIX}{LEGACY_CONTROLLER_UID}", meta["uid"])
    _inherit_template_labels(document)


def _validate_job(document: Document, errors: ErrorList) -> None:
    spec, meta = document["spec"], document["metadata"]
    validate_job_spec(spec, "spec", errors)
    if spec["completionMode"] == "Indexed" and spec.get("completions", 0) > 0:
        hostname = f"{meta.get('name', '')}-{spec['completions'] - 1}"
        if formats.dns_label(hostname):
            with errors.stricter():
                errors.invalid(
                    "metadata.name", meta.get("name", ""), f"cannot be used in the pods' host names, such as {hostname}"
                )
    selector, labels = spec.get("selector"), spec["template"]["metadata"].get("labels", {})
    if selector is None:
        errors.required("spec.selector")
    error_count = errors.binding_count
    if selector is not None:
        validate_selector(selector, "spec.selector", errors)
    valid = errors.binding_count == error_count
    if valid and not parsed(selector).matches(labels):
        errors.invalid("spec.template.metadata.labels", labels, "`selector` does not match template `labels`")
    if selector is None or spec.get("manualSelector"):
        return
    generated = _generated_labels(meta)
    for key, value in generated.items():
        label_path = keyed("spec.template.metadata.labels", key)
        if key not in labels:
            errors.required(label_path, f"must be '{value}'")
        elif labels[key] != value:
            errors.invalid(label_path, labels, f"must be '{value}'")
    if valid and not parsed(selector).matches(generated):
        errors.invalid("spec.selector", selector, "`selector` not auto-generated")


def _generated_labels(meta: Mapping[str, Any]) -> dict[str, str]:
    """Return the labels that identify a Job's pods, under both their legacy and their prefixed keys."""
    legacy = {LEGACY_CONTROLLER_UID: meta.get("uid", ""), "job-name": meta.get("name", "")}
    return legacy | {f"{PREFIX}{key}": value for key, value in legacy.items()}


def validate_job_spec(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate the spec of a Job, or of a CronJob's Job template."""
    for name in _COUNTS:
        errors.at_least(f"{path}.{name}", spec.get(name), 0)
    if manager := spec.get("managedBy"):
        errors.format(f"{path}.managedBy", manager, formats.domain_path(manager))
        if len(manager) > formats.LABEL_MAX:
            errors.too_long(f"{path}.managedBy", formats.LABEL_MAX)
    elif manager == "":
        with errors.stricter():
            errors.required(f"{path}.managedBy")
    mode, indexed = spec.get("completionMode", "NonIndexed"), spec.get("completionMode") == "Indexed"
    _validate_choice(mode, ("NonIndexed", "Indexed"), f"{path}.completionMode", errors)
    if indexed:
        if "completions" not in spec:
            errors.required(f"{path}.completions", "when completion mode is Indexed")
        elif spec.get("parallelism", 1) > INDEXED_PARALLELISM_MAX:
            errors.invalid(
                f"{path}.parallelism",
                spec["parallelism"],
                f"must be less than or equal to {INDEXED_PARALLELISM_MAX} when completion mode is Indexed",
            )
    else:
        for name in ("backoffLimitPerIndex", "maxFailedIndexes"):
            if name in spec:
                errors.invalid(f"{path}.{name}", spec[name], "requires indexed completion mode")
    if "maxFailedIndexes" in spec:
        if "backoffLimitPerIndex" not in spec:
            errors.required(f"{path}.backoffLimitPerIndex", "when maxFailedIndexes is specified")
        if "completions" in spec and spec["maxFailedIndexes"] > spec["completions"]:
            errors.invalid(
                f"{path}.maxFailedIndexes",
                spec["maxFailedIndexes"],
                "must be less than or equal to completions when specified",
            )
    if indexed:
        _validate_index_limits(spec, path, errors)
    _validate_policies(spec, indexed, path, errors)
    validate_template(spec["template"], f"{path}.template", errors)
    policy = spec["template"]["spec"].get("restartPolicy")
    if policy in ("Always", "", None):
        errors.required(f"{path}.template.spec.restartPolicy", 'valid values: "OnFailure", "Never"')
    elif policy in ("OnFailure", "Never") and "podFailurePolicy" in spec and policy != "Never":
        errors.invalid(
            f"{path}.template.spec.restartPolicy",
            policy,
            'only "Never" is supported when podFailurePolicy is specified',
        )


def _validate_choice(value: str, supported: tuple[str, ...], path: str, errors: ErrorList) -> None:
    if value:
        errors.one_of(path, value, supported)
    else:
        with errors.stricter():
            errors.unsupported(path, value, supported)


def _validate_index_limits(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Apply the limits that keep the lists of indexes in the status small enough to store."""
    with errors.stricter():
        if spec.get("completions", 0) <= MANY_COMPLETIONS or "backoffLimitPerIndex" not in spec:
            return
        when = f"when completions are above {MANY_COMPLETIONS} and used with backoff limit per index"
        if "maxFailedIndexes" not in spec:
            errors.required(f"{path}.maxFailedIndexes", f"must be specified {when}")
        for name in ("parallelism", "maxFailedIndexes"):
            if spec.get(name, 0) > HIGH_PARALLELISM:
                errors.invalid(f"{path}.{name}", spec[name], f"must be less than or equal to {HIGH_PARALLELISM} {when}")


def _validate_policies(spec: Mapping[str, Any], indexed: bool, path: str, errors: ErrorList) -> None:
    replacement, failure = spec.get("podReplacementPolicy"), spec.get("podFailurePolicy")
    if replacement is not None:
        supported = ("Failed",) if failure is not None else ("Failed", "TerminatingOrFailed")
        _validate_choice(replacement, supported, f"{path}.podReplacementPolicy", errors)
    if failure is not None:
        rules, rules_path = failure.get("rules", ()), f"{path}.podFailurePolicy.rules"
        errors.max_items(rules_path, rules, RULES_MAX)
        names = {
            c.get("name") for kind in ("containers", "initContainers") for c in spec["template"]["spec"].get(kind, ())
        }
        for index, rule in enumerate(rules):
            _validate_failure_rule(rule, "backoffLimitPerIndex" in spec, names, at(rules_path, index), errors)
    success = spec.get("successPolicy")
    if success is None:
        return
    if not indexed:
        errors.invalid(f"{path}.successPolicy", success, "requires indexed completion mode")
        return
    rules, rules_path = success.get("rules", ()), f"{path}.successPolicy.rules"
    if not rules:
        errors.required(rules_path, "at least one rules must be specified when the successPolicy is specified")
    errors.max_items(rules_path, rules, RULES_MAX)
    for index, rule in enumerate(rules):
        _validate_success_rule(rule, spec.get("completions", 0), at(rules_path, index), errors)


def _validate_success_rule(rule: Mapping[str, Any], completions: int, path: str, errors: ErrorList) -> None:
    if "succeededCount" not in rule and "succeededIndexes" not in rule:
        errors.required(path, "at least one of succeededCount or succeededIndexes must be specified")
    possible = completions
    if "succeededIndexes" in rule:
        try:
            possible = sum(map(len, parse_indexes(rule["succeededIndexes"], completions)))
        except ValueError as error:
            errors.invalid(f"{path}.succeededIndexes", rule["succeededIndexes"], str(error))
    count = rule.get("succeededCount", 0)
    errors.at_least(f"{path}.succeededCount", count, 0)
    if count > possible:
        with errors.stricter():
            errors.invalid(
                f"{path}.succeededCount", count, f"must be less than or equal to {possible}, the number of indexes"
            )


def _validate_failure_rule(
    rule: Mapping[str, Any], per_index: bool, names: set[Any], path: str, errors: ErrorList
) -> None:
    action, codes, conditions = rule.get("action", ""), rule.get("onExitCodes"), rule.get("onPodConditions", ())
    errors.required_one_of(
        f"{path}.action",
        action,
        ("Count", "FailIndex", "FailJob", "Ignore"),
        "valid values: Count, FailIndex, FailJob, Ignore",
    )
    if action == "FailIndex" and not per_index:
        errors.invalid(f"{path}.action", action, "requires the backoffLimitPerIndex to be set")
    if codes is not None and conditions:
        errors.invalid(path, "", "specifying both OnExitCodes and OnPodConditions is not supported")
    if codes is None and not conditions:
        errors.invalid(path, "", "specifying one of OnExitCodes and OnPodConditions is required")
    for index, condition in enumerate(conditions):
        condition_path = at(f"{path}.onPodConditions", index)
        errors.format(
            f"{condition_path}.type", condition.get("type", ""), formats.qualified_name(condition.get("type", ""))
        )
        errors.one_of(f"{condition_path}.status", condition.get("status"), ("False", "True", "Unknown"))
    if codes is None:
        return
    codes_path, values = f"{path}.onExitCodes", codes.get("values", [])
    operator = codes.get("operator", "")
    errors.required_one_of(f"{codes_path}.operator", operator, ("In", "NotIn"), "valid values: In, NotIn")
    if codes.get("containerName") and codes["containerName"] not in names:
        errors.invalid(f"{codes_path}.containerName", codes["containerName"], "must be one of the container names")
    if not values:
        errors.invalid(f"{codes_path}.values", values, "at least one value is required")
    elif len(values) > EXIT_CODES_MAX:
        errors.too_many(f"{codes_path}.values", len(values), EXIT_CODES_MAX)
    if operator == "In" and 0 in values:
        errors.invalid(at(f"{codes_path}.values", values.index(0)), 0, "must not be 0 for the In operator")
    if len(set(values)) < len(values):
        errors.duplicate(f"{codes_path}.values", values)
    elif values != sorted(values):
        errors.invalid(f"{codes_path}.values", values, "must be ordered")


def _validate_job_update(new: Document, old: Document, errors: ErrorList) -> None:
    """Reject changes to immutable fields. An elastic Indexed Job may change completions along with parallelism."""
    before, after = old["spec"], new["spec"]
    elastic = (
        after.get("completionMode") == "Indexed"
        and "completions" in after
        and after["completions"] == after.get("parallelism")
    )
    names = ["selector", "completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"]
    for name in (*names, *(() if elastic else ("completions",))):
        errors.immutable(f"spec.{name}", after.get(name), before.get(name))
    new_template, old_template = copy({"t": after["template"]})["t"], before["template"]
    if _is_suspended(old):  # scheduling fields, metadata and resources may change while suspended
        revert_node_affinity(new_template["spec"], old_template["spec"])
        copy_fields(new_template["spec"], old_template["spec"], "nodeSelector", "tolerations", "schedulingGates")
        copy_fields(new_template["metadata"], old_template["metadata"], "labels", "annotations")
        for kind in ("containers", "initContainers"):
            for new_container, old_container in zip(
                new_template["spec"].get(kind, ()), old_template["spec"].get(kind, ()), strict=False
            ):
                copy_fields(new_container, old_container, "resources")
    errors.immutable("spec.template", new_template, old_template)


def _is_suspended(job: Document) -> bool:
    """Whether a Job is set to be suspended and has stopped, or never started."""
    status = job.get("status", {})
    paused = "startTime" not in status or "Suspended" in true_conditions(status)
    return bool(job["spec"].get("suspend")) and paused and not status.get("active")


def _job_status(document: Mapping[str, Any]) -> str:
    conditions = true_conditions(document.get("status", {}))
    for name in ("Complete", "Failed"):
        if name in conditions:
            return name
    if document["metadata"].get("deletionTimestamp"):
        return "Terminating"
    for name in ("Suspended", "FailureTarget", "SuccessCriteriaMet"):
        if name in conditions:
            return name
    return "Running"


def _job_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, status = document["spec"], document.get("status", {})
    done = status.get("succeeded", 0)
    if "completions" in spec:
        completions = f"{done}/{spec['completions']}"
    else:
        parallelism = spec.get("parallelism", 0)
        completions = f"{done}/1 of {parallelism}" if parallelism > 1 else f"{done}/1"
    duration = ""
    if status.get("startTime"):
        began = parse_time(status["startTime"])
        ended = parse_time(status["completionTime"]) if status.get("completionTime") else now
        duration = human_duration((ended - began).total_seconds())
    return [
        document["metadata"]["name"],
        _job_status(document),
        completions,
        duration,
        created(document, now),
        *template_cells(spec),
    ]


MANY_COMPLETIONS: Final = 100_000
HIGH_PARALLELISM: Final = 10_000
TOO_MANY_INDEXES: Final = (
    "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, "
    "Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
)


def _job_warnings(document: Document, old: Document | None) -> list[str]:
    return [*index_warnings(document["spec"], "spec"), *of_template("spec", "template")(document, old)]


def index_warnings(spec: Mapping[str, Any], path: str) -> Iterator[str]:
    many = spec.get("completions", 0) > MANY_COMPLETIONS and spec.get("parallelism", 0) > HIGH_PARALLELISM
    if spec.get("completionMode") == "Indexed" and many:
        yield f"{path}: {TOO_MANY_INDEXES}"


JOBS = Resource(
    group="batch",
    version="v1",
    kind="Job",
    plural="jobs",
    categories=("all",),
    subresources=("status",),
    default=_default_job,
    prepare_for_create=_prepare_job,
    validate=_validate_job,
    warn=_job_warnings,
    validate_update=_validate_job_update,
    validate_status=validate_job_status,
    columns=(
        NAME,
        Column("Status", description="Status of the Job"),
        Column("Completions", description="Succeeded pods out of the desired number of completions"),
        Column("Duration", description="Run time of the Job"),
        AGE,
        *TEMPLATE_COLUMNS,
    ),
    row=_job_row,
    selectable={"status.successful": "0"},
    has_generation=True,
    propagation="Orphan",
)

RESOURCES = (JOBS,)
