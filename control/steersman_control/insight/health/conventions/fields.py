"""Reads the fields of a status other than its conditions: phases, nested health, errors and counts of replicas."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.conventions import conditions
from steersman_control.insight.health.conventions.signs import MAX_MESSAGE, NOT_UNDERSTOOD, Sign, message_of
from steersman_control.insight.health.conventions.words import Meaning, meaning_of, reports_success, words_of
from steersman_control.insight.health.result import HEALTHY, Health, Reason, fine, unknown, waiting, wrong

MAX_DEPTH: Final = 3
MAX_PARTS: Final = 200  # of one status
PHASES: Final = ("phase", "state", "status")  # the fields that describe the whole object
STATE_WORDS: Final = ("phase", "state", "status", "health", "compliant")  # the last word of a field's name
# Fields with these words hold the past, a wish, or results about other things.
OTHER_SUBJECTS: Final = frozenset(("desired", "events", "history", "measurements", "previous", "results", "spec"))
ERROR_FIELDS: Final = ("error", "errors", "errormessage", "errordescription", "failuremessage", "failurereason")
FLAGS: Final = ("ready", "readyToUse", "healthy", "available", "success")
# The words in the name of a wanted number of replicas, and of the number that is ready. Earlier ones are preferred.
DESIRED: Final = ("desired", "expected")
TOTALS: Final = ("replicas", "instances", "members", "size")  # whole names
READY: Final = ("ready", "available", "healthy")


def signs_of(status: dict[str, Any], changed: object, cluster: Cluster) -> Iterator[Sign]:
    """Yield the signs of a status and of its parts. `changed` is the time of the object's last change."""
    for path, part in islice(_parts(status, ()), MAX_PARTS):
        for name, value in part.items():
            if health := _of_field(name, value, part, path, changed, cluster):
                source = _source(".".join((*path, name)), value)
                is_whole = _is_health(name, path) or (not path and _is_state(name))
                is_feature = name not in PHASES and "disabled" in words_of(value)
                yield Sign(health, source, is_partial=is_feature or not is_whole)
        for sign in conditions.signs_of(part, cluster) if path else ():
            yield sign._replace(is_partial=True)


def is_ready(status: dict[str, Any]) -> bool:
    """Whether a phase or a flag says that the object as a whole works."""
    phases = (status.get(name) for name in PHASES)
    return status.get("ready") is True or any(map(reports_success, phases))


def of_replicas(spec: Any, status: dict[str, Any], changed: object, cluster: Cluster) -> Sign | None:
    """Compare the number of ready replicas with the wanted number."""
    specified = _total(spec)
    if specified == 0:
        return Sign(fine(Reason.STOPPED, "it is scaled to 0"), "0 replicas")
    desired = specified or _count(status, DESIRED) or _total(status)
    ready = _count(status, READY)
    if not desired or ready is None:
        return None
    judge = wrong if cluster.has_passed(conditions.PROGRESS_S, changed) else waiting
    health = HEALTHY if ready >= desired else judge(Reason.NOT_READY, "")
    return Sign(health, f"{ready} of {desired} replicas ready", is_partial=True)


def may_be_stopped(spec: Any, status: dict[str, Any]) -> bool:
    """Whether an object has no replicas, and does not say whether it should have any."""
    return status.get("replicas") == 0 and _total(spec) is None and not _count(status, DESIRED)


def _total(holder: Any) -> int | None:
    counts = (holder.get(name) for name in TOTALS) if isinstance(holder, dict) else ()
    return next((count for count in counts if type(count) is int), None)


def _count(status: dict[str, Any], words: tuple[str, ...]) -> int | None:
    """Return the largest count whose name has the first of these words that occurs. A smaller one counts a subset."""
    numbers = [(words_of(name), count) for name, count in status.items() if type(count) is int]
    for word in words:
        counts = [count for name, count in numbers if word in name and "not" not in name]
        if counts:
            return max(counts)
    return None


def _parts(holder: dict[str, Any], path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], dict[str, Any]]]:
    """Yield a status, and the mappings in it that describe its object's present."""
    yield path, holder
    if len(path) == MAX_DEPTH:
        return
    for name, value in holder.items():
        if name == "conditions" or OTHER_SUBJECTS.intersection(words_of(name)):
            continue
        for part in value if isinstance(value, list) else [value]:
            if isinstance(part, dict):
                yield from _parts(part, (*path, name))


def _of_field(
    name: str, value: Any, holder: dict[str, Any], path: tuple[str, ...], changed: object, cluster: Cluster
) -> Health | None:
    words = words_of(name)
    if not words or OTHER_SUBJECTS.intersection(words):
        return None
    if name.lower() in ERROR_FIELDS:
        text = _error_text(value)
        return wrong(Reason.FAILED, text) if text else None
    if isinstance(value, bool) and name in FLAGS and not path:
        judge = wrong if cluster.has_passed(conditions.PROGRESS_S, changed) else waiting
        return HEALTHY if value else judge(Reason.NOT_READY, message_of(holder, ""))
    if not isinstance(value, str) or not _is_state(name):
        return None
    message = message_of(holder, "")
    value_words = words_of(value)
    is_health = _is_health(name, path)
    meaning = meaning_of(value)
    if meaning is Meaning.FAILURE or value_words[-1:] in (["warn"], ["warning"]) or (is_health and value == "Missing"):
        return wrong(Reason.FAILED, message)
    if meaning is Meaning.STOPPED and len(path) <= 1:
        return fine(Reason.STOPPED, message or f"its {name} is {value}")
    if not value_words or (path and not is_health):
        return None
    if meaning is Meaning.PROGRESS:
        return waiting(Reason.PROGRESSING, message)
    if value_words == ["unknown"]:
        return unknown(Reason.NO_STATUS, message)
    return HEALTHY if reports_success(value) else NOT_UNDERSTOOD


def _is_state(name: str) -> bool:
    return any(word in STATE_WORDS for word in words_of(name)[-1:])


def _is_health(name: str, path: tuple[str, ...]) -> bool:
    """Whether a field reports health, as `health`, `health.status` and `storage.health` do."""
    return path[:1] == ("health",) or (len(path) <= 1 and "health" in words_of(name))


def _error_text(value: Any) -> str:
    if isinstance(value, list):
        value = value[0] if value else ""
    if isinstance(value, dict):
        return message_of(value, "")
    return value.strip()[:MAX_MESSAGE] if isinstance(value, str) else ""


def _source(field: str, value: Any) -> str:
    """Name a field with its value. A long text is left out, because it is the message."""
    if isinstance(value, bool):
        return f"status.{field}={str(value).lower()}"
    return f"the {field} {value}" if isinstance(value, str) and len(value) <= 60 else f"the {field}"
