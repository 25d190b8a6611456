"""Reads the names that controllers give to conditions, reasons and phases."""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import Final

MAX_LENGTH: Final = 100  # some phases are whole sentences, which start with what matters
_WORD: Final = re.compile(r"[A-Z]{1,30}(?![a-z])|[A-Z]?[a-z]{1,30}")


class Meaning(Enum):
    FAILURE = auto()
    STOPPED = auto()
    PROGRESS = auto()
    SUCCESS = auto()
    NONE = auto()


# A word has a meaning if it starts with one of these stems.
_FAILURE_STEMS: Final = (
    "abort",
    "backoff",
    "broken",
    "conflict",
    "corrupt",
    "crash",
    "critical",
    "dangling",
    "degrad",
    "denied",
    "disconnected",
    "error",
    "exceeded",
    "exception",
    "expired",
    "fail",
    "fatal",
    "forbidden",
    "invalid",
    "misconfigur",
    "orphan",
    "refused",
    "rejected",
    "stalled",
    "stuck",
    "timedout",
    "timeout",
    "unable",
    "unauthorized",
    "unavailable",
    "unhealthy",
    "unreachable",
    "unrecoverable",
    "unschedulable",
    "unsupported",
)
_FAILURE_WORDS: Final = ("cannot", "down", "err", "lost", "red")
_STOPPED_STEMS: Final = ("disabled", "hibernat", "paus", "stopped", "suspend")
_PROGRESS_STEMS: Final = (
    "creating",
    "deploying",
    "initializing",
    "installing",
    "migrating",
    "pending",
    "progress",
    "provisioning",
    "reconciling",
    "recovering",
    "restarting",
    "restoring",
    "scaling",
    "starting",
    "updating",
    "upgrading",
    "waiting",
    "yellow",
)
# What a controller wants to be true. After "not", such a word reports a failure.
_SUCCESS_WORDS: Final = frozenset(
    (
        "accepted",
        "active",
        "admitted",
        "applied",
        "available",
        "bound",
        "complete",
        "completed",
        "compliant",
        "configured",
        "connected",
        "deployed",
        "established",
        "found",
        "green",
        "healthy",
        "installed",
        "ok",
        "programmed",
        "reachable",
        "ready",
        "reconciled",
        "resolved",
        "running",
        "structural",
        "succeeded",
        "success",
        "successful",
        "synced",
        "synchronized",
        "valid",
    )
)
# Two words that mean something else than each of them does alone.
_PHRASES: Final = {
    ("failing", "over"): Meaning.PROGRESS,
    ("fail", "over"): Meaning.PROGRESS,
    ("failed", "over"): Meaning.NONE,
    ("scaled", "down"): Meaning.STOPPED,
    ("scale", "down"): Meaning.PROGRESS,
    ("scaling", "down"): Meaning.PROGRESS,
    ("shut", "down"): Meaning.STOPPED,
    ("shutting", "down"): Meaning.PROGRESS,
    ("timed", "out"): Meaning.FAILURE,
    ("back", "off"): Meaning.FAILURE,
    ("limit", "reached"): Meaning.FAILURE,
    ("no", "traffic"): Meaning.STOPPED,
    ("to", "zero"): Meaning.STOPPED,
}
_NEGATIONS: Final = ("no", "non", "not", "without")


def words_of(name: object) -> list[str]:
    """Split a name in any case style. Anything but a string has no words.

    >>> words_of("HEALTH_ERR"), words_of("APIServerNotReady")
    (['health', 'err'], ['api', 'server', 'not', 'ready'])
    """
    return [word.lower() for word in _WORD.findall(name[:MAX_LENGTH])] if isinstance(name, str) else []


def meaning_of(name: object) -> Meaning:
    """Return the most serious meaning among the words of a name.

    >>> [meaning_of(name).name for name in ("SyncFailed", "NoErrors", "NotReady", "Failing over", "Exists")]
    ['FAILURE', 'NONE', 'FAILURE', 'PROGRESS', 'NONE']
    """
    words = words_of(name)
    meanings = {Meaning.NONE}
    position = 0
    while position < len(words):
        word, *following = words[position : position + 2]
        next_word = following[0] if following else ""
        if (word, next_word) in _PHRASES:
            meanings.add(_PHRASES[word, next_word])
            position += 2
        elif word in _NEGATIONS:
            is_failure = word != "no" and next_word in _SUCCESS_WORDS
            meanings.add(Meaning.FAILURE if is_failure else Meaning.NONE)
            position += 2
        else:
            meanings.add(_meaning_of_word(word))
            position += 1
    return min(meanings, key=lambda meaning: meaning.value)


def reports_success(name: object) -> bool:
    """Whether a name says that something works. NotFound is a failure, but DriftFound is no success."""
    return meaning_of(name) is Meaning.SUCCESS and not {"found", "partial", "partially"}.intersection(words_of(name))


def stops_whole(name: str) -> bool:
    """Whether a name such as Paused stops its object. AutoscalingDisabled is about a feature."""
    words = words_of(name)
    return meaning_of(name) is Meaning.STOPPED and ("disabled" not in words or len(words) == 1)


def _meaning_of_word(word: str) -> Meaning:
    if word.startswith(("failover", "failsafe")):
        return Meaning.NONE
    if word in _FAILURE_WORDS or word.startswith(_FAILURE_STEMS) or word in ("notready", "notfound", "noncompliant"):
        return Meaning.FAILURE
    if word.startswith(_STOPPED_STEMS):
        return Meaning.STOPPED
    if word.startswith(_PROGRESS_STEMS):
        return Meaning.PROGRESS
    return Meaning.SUCCESS if word in _SUCCESS_WORDS else Meaning.NONE
