"""Recognizes resources that are runs of one task, such as the backups of a schedule.

A failed run is kept and never tried again. Like a CronJob's failed Job, it is a problem until a later run succeeds.
"""

from __future__ import annotations

import json
from typing import Any, Final

from steersman.document import Document
from steersman_control.insight.health.conventions import conditions, fields
from steersman_control.insight.health.conventions.words import words_of

SCHEDULE_WORDS: Final = frozenset(("cron", "schedule", "scheduled"))  # in the kind of an owner that starts runs
# The phases and conditions of a task that is over. Ready and Running describe something that lasts.
SUCCESSES: Final = ("complete", "completed", "succeeded", "success", "successful")


def task_of(document: Document) -> str:
    """Identify a run's task by its schedule, or else by its owners and its spec. Return "" if it has neither."""
    owners = document["metadata"].get("ownerReferences") or ()
    for owner in owners:
        if SCHEDULE_WORDS.intersection(words_of(owner.get("kind"))):
            return str(owner.get("uid"))
    spec = document.get("spec")
    return json.dumps([[owner.get("uid") for owner in owners], spec], sort_keys=True) if spec else ""


def has_succeeded(status: Any) -> bool:
    """Whether a status reports the successful end of a task."""
    if not isinstance(status, dict):
        return False
    names = [status.get(name) for name in fields.PHASES]
    names += [entry.get("type") for entry in conditions.conditions_of(status) if entry.get("status") in ("True", True)]
    return any(str(name).lower() in SUCCESSES for name in names)
