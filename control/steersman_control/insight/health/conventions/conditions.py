"""Reads conditions. A type names either what a controller wants, such as Ready, or what it fears, such as Degraded."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.conventions.signs import NOT_UNDERSTOOD, Sign, message_of
from steersman_control.insight.health.conventions.words import (
    Meaning,
    meaning_of,
    reports_success,
    stops_whole,
    words_of,
)
from steersman_control.insight.health.result import HEALTHY, Health, Reason, fine, waiting, wrong

SETTLE_S: Final = 60  # a controller gets this long to make its resource ready,
PROGRESS_S: Final = 600  # or this long, if it says that it is making progress
# The types that sum up a whole object. Other types that end with these words concern a part of it.
SUMMARIES: Final = ("Ready", "Available", "Healthy", "Succeeded", "Successful")
# These report whether the spec is in effect, which can fail while the object stays ready.
SPEC_CONDITIONS: Final = ("Synced", "Reconciled", "Accepted", "Programmed", "Valid")
WORK_CONDITIONS: Final = ("Reconciling", "Issuing")  # True while a controller works on the resource
# These are False for as long as a task runs, or after it has ended.
TASK_WORDS: Final = ("active", "complete", "completed", "running")


def conditions_of(status: Any) -> list[dict[str, Any]]:
    """Return the last condition of each type. Some controllers append to the list, and some leave out the status."""
    entries = status.get("conditions") if isinstance(status, dict) else None
    if isinstance(entries, dict):  # by their types
        entries = [{"type": name, **entry} for name, entry in entries.items() if isinstance(entry, dict)]
    if not isinstance(entries, list):
        return []
    return list({str(entry.get("type")): entry for entry in entries if isinstance(entry, dict)}.values())


def is_ready(status: Any) -> bool | None:
    """What the conditions say about the object as a whole. None if they say nothing."""
    by_type = {str(condition.get("type")): condition for condition in conditions_of(status)}
    summary = next((by_type[name] for name in SUMMARIES if name in by_type), None)
    return None if summary is None else _status_of(summary) == "True"


def signs_of(status: Any, cluster: Cluster) -> Iterator[Sign]:
    """Yield the signs of the conditions. A summary comes last, because the others say more."""
    conditions = sorted(conditions_of(status), key=lambda condition: condition.get("type") in SUMMARIES)
    is_working = any(entry.get("type") in WORK_CONDITIONS and _status_of(entry) == "True" for entry in conditions)
    for condition in conditions:
        name = str(condition.get("type") or "")
        if health := _judge(name, condition, cluster, is_working=is_working):
            yield Sign(health, f"the condition {name}={_status_of(condition)}", _is_partial(name, condition))


def _status_of(condition: dict[str, Any]) -> str:
    status = condition.get("status", "True")
    return str(status).capitalize() if isinstance(status, bool | str) else ""


def _is_partial(name: str, condition: dict[str, Any]) -> bool:
    is_failure = meaning_of(name) is Meaning.FAILURE or _has_failed(condition)
    return name not in (*SUMMARIES, *SPEC_CONDITIONS) and not is_failure and not stops_whole(name)


def _has_failed(condition: dict[str, Any]) -> bool:
    """Whether the reason names a failure. One such as NotAvailable may mean that a feature is off, or is coming."""
    reason = condition.get("reason")
    return meaning_of(reason) is Meaning.FAILURE and "not" not in words_of(reason)


def _judge(name: str, condition: dict[str, Any], cluster: Cluster, *, is_working: bool) -> Health | None:
    status = _status_of(condition)
    of_type = meaning_of(name)
    of_reason = meaning_of(condition.get("reason"))
    message = message_of(condition, "")
    since = condition.get("lastTransitionTime")
    if of_type is Meaning.FAILURE:
        if status != "True" or name.endswith("Warning"):
            return None
        is_expected = of_reason is Meaning.PROGRESS and not cluster.has_passed(PROGRESS_S, since)
        return waiting(Reason.PROGRESSING, message) if is_expected else wrong(Reason.FAILED, message)
    if of_type is Meaning.STOPPED:
        return fine(Reason.STOPPED, message or f"it has the condition {name}") if status == "True" else None
    is_wanted = of_type is Meaning.SUCCESS
    if meaning_of(status) is Meaning.FAILURE or (_has_failed(condition) and (is_wanted or status == "False")):
        return wrong(Reason.FAILED, message)
    if name.startswith("Partial"):
        return wrong(Reason.NOT_READY, message) if status == "True" else None
    if status == "True":
        if name in WORK_CONDITIONS:
            return waiting(Reason.PROGRESSING, message)
        return HEALTHY if reports_success(name) else NOT_UNDERSTOOD
    if not is_wanted or words_of(name)[-1] in TASK_WORDS:
        return None if name in WORK_CONDITIONS else NOT_UNDERSTOOD
    has_completed = of_reason is Meaning.SUCCESS and "completed" in words_of(condition.get("reason"))
    if of_reason is Meaning.STOPPED or has_completed:
        return fine(Reason.STOPPED, message)
    patience_s = PROGRESS_S if is_working or of_reason is Meaning.PROGRESS else SETTLE_S
    if status == "False" and cluster.has_passed(patience_s, since):
        return wrong(Reason.NOT_READY, message)
    return waiting(Reason.NOT_READY, message)
