"""Rules for a Job's status, which another controller may write (`managedBy`). Source: Kubernetes' batch validation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry.documents import condition
from steersman_control.registry.fielderrors import ErrorList, at

Part = Mapping[str, Any]

COMPLETE, FAILED, FAILURE_TARGET, CRITERIA_MET = "Complete", "Failed", "FailureTarget", "SuccessCriteriaMet"
_EXCLUSIVE: Final = ((COMPLETE, FAILURE_TARGET), (CRITERIA_MET, FAILED), (CRITERIA_MET, FAILURE_TARGET))
_ANNOUNCED_BY: Final = {FAILED: FAILURE_TARGET, COMPLETE: CRITERIA_MET}


def true_conditions(status: Part) -> set[str]:
    return {entry.get("type") for entry in status.get("conditions", ()) if entry.get("status") == "True"}


def parse_indexes(text: str, completions: int) -> list[range]:
    """Parse a list of indexes such as "0,2-4".

    Raises:
        ValueError: the text is malformed, or the indexes do not increase or are not below `completions`.
    """
    if not text:
        return []
    intervals: list[range] = []
    for part in text.split(","):
        first, dash, end = part.partition("-")
        if not first.isdecimal() or (dash and not end.isdecimal()):
            raise ValueError(f"cannot parse {part!r}: write indexes in the form 0,2-4")
        low, high = int(first), int(end if dash else first)
        if (intervals and low < intervals[-1].stop) or (dash and high <= low):
            raise ValueError(f"{part!r}: indexes must be in increasing order")
        if high >= completions:
            raise ValueError(f"{part!r}: too large index: there are {completions} completions")
        intervals.append(range(low, high + 1))
    return intervals


def validate_job_status(new: Document, old: Document, errors: ErrorList) -> None:
    spec, status, old_status = new["spec"], new["status"], old.get("status", {})
    for name in ("active", "succeeded", "failed", "ready", "terminating"):
        errors.at_least(f"status.{name}", status.get(name), 0)
    conditions = true_conditions(status)
    if {COMPLETE, FAILED} <= conditions:
        errors.invalid("status.conditions", "", "cannot set Complete=True and Failed=True conditions")
    if "completionTime" in status and COMPLETE not in conditions:
        detail = "cannot set completionTime when there is no Complete=True condition"
        errors.invalid("status.completionTime", status["completionTime"], detail)
    disabled = true_conditions(old_status) - conditions
    _refuse_disabling(disabled & {COMPLETE, FAILED}, errors)
    with errors.stricter():
        _refuse_disabling(disabled & {FAILURE_TARGET, CRITERIA_MET}, errors)
        _validate_conditions(conditions, errors)
        _validate_counts(spec, status, old_status, errors)
        _validate_times(new, old, errors)
        _validate_indexes(spec, status, errors)
        if conditions & {COMPLETE, FAILED}:
            _validate_finished(spec, status, errors)


def _refuse_disabling(condition_types: set[str], errors: ErrorList) -> None:
    for name in sorted(condition_types):
        errors.invalid("status.conditions", "", f"cannot disable the terminal {name}=True condition")


def _validate_conditions(conditions: set[str], errors: ErrorList) -> None:
    for first, second in _EXCLUSIVE:
        if first in conditions and second in conditions:
            errors.invalid("status.conditions", "", f"cannot set {first}=True and {second}=true conditions")
    for final, earlier in _ANNOUNCED_BY.items():
        if final in conditions and earlier not in conditions:
            errors.invalid(
                "status.conditions", "", f"cannot set {final}=True condition without the {earlier}=true condition"
            )


def _validate_counts(spec: Part, status: Part, old_status: Part, errors: ErrorList) -> None:
    if "ready" in status and status["ready"] > status.get("active", 0):
        errors.invalid("status.ready", status["ready"], "cannot set more ready pods than active")
    can_shrink = spec.get("completionMode") == "Indexed" and spec.get("completions") == spec.get("parallelism")
    increasing = ("failed",) if can_shrink else ("failed", "succeeded")
    for name in increasing:
        if status.get(name, 0) < old_status.get(name, 0):
            errors.invalid(f"status.{name}", status.get(name, 0), f"cannot decrease the {name} counter")
    uids: set[str] = set()
    for name in ("succeeded", "failed"):
        for index, uid in enumerate(status.get("uncountedTerminatedPods", {}).get(name, ())):
            path = at(f"status.uncountedTerminatedPods.{name}", index)
            if uid:
                errors.unique(path, uid, uids)
            else:
                errors.invalid(path, uid, "must not be empty")


def _validate_times(new: Document, old: Document, errors: ErrorList) -> None:
    status, old_status = new["status"], old.get("status", {})
    start, end = status.get("startTime"), status.get("completionTime")
    if end is None and COMPLETE in true_conditions(status):
        errors.required("status.completionTime", "completionTime is required for Complete jobs")
    if start and end and end < start:  # normalized times sort as text
        errors.invalid("status.completionTime", end, "must be equal to or after `startTime`")
    if end and "completionTime" in old_status:
        errors.immutable("status.completionTime", end, old_status["completionTime"])
    resumes = "Suspended" in true_conditions(old_status) and condition(new, "Suspended").get("status") == "False"
    if old_status.get("startTime", start) != start and not new["spec"].get("suspend") and not resumes:
        errors.invalid("status.startTime", start, "field is immutable for unsuspended job once set")


def _validate_indexes(spec: Part, status: Part, errors: ErrorList) -> None:
    completed, failed = status.get("completedIndexes", ""), status.get("failedIndexes")
    if completed and spec.get("completionMode") != "Indexed":
        detail = "cannot set non-empty completedIndexes when non-indexed completion mode"
        errors.invalid("status.completedIndexes", completed, detail)
    if failed is not None and "backoffLimitPerIndex" not in spec:
        errors.invalid(
            "status.failedIndexes", failed, "cannot set non-null failedIndexes when backoffLimitPerIndex is null"
        )
    if "completions" not in spec:
        return
    intervals: list[range] = []
    for name in ("completedIndexes", "failedIndexes"):
        try:
            intervals += parse_indexes(status.get(name, ""), spec["completions"])
        except ValueError as error:
            errors.invalid(f"status.{name}", status[name], f"error parsing {name}: {error}")
    if (index := _first_overlap(intervals)) is not None:
        errors.invalid("status.failedIndexes", failed, f"failedIndexes and completedIndexes overlap at index: {index}")


def _first_overlap(intervals: Sequence[range]) -> int | None:
    for earlier, later in pairwise(sorted(intervals, key=lambda interval: interval.start)):
        if later.start < earlier.stop:
            return later.start
    return None


def _validate_finished(spec: Part, status: Part, errors: ErrorList) -> None:
    for name in ("active", "terminating"):
        if status.get(name, 0) > 0:
            errors.invalid(f"status.{name}", status[name], f"{name}>0 is invalid for finished job")
    never_starts = spec.get("suspend") and spec.get("completions") == 0
    if "startTime" not in status and not never_starts:
        errors.required("status.startTime", "startTime is required for finished job")
    if uncounted := status.get("uncountedTerminatedPods"):
        errors.invalid("status.uncountedTerminatedPods", uncounted, "must be empty for finished job")
