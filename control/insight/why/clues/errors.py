"""Finds the decisive error in a container's log, and says what kind of error it is.

A program that gives up prints a burst of errors, and then at most that it shuts down. The decisive error is the first
of the most severe ones in that burst. A line that only sums up, such as "Aborting", comes last. Errors that a healthy
replica logs too explain nothing.

The log is plain text, JSON or logfmt: its last 400 lines, or the last 40 if those exceed 64 KiB. The answer quotes:

- of a traceback, the exception. In a chain, that is Python's last exception, or the innermost `Caused by`;
- of several errors, the decisive one, and up to two others;
- for an error that a server of the pod logs too, also the name of that server's pod;
- without an error, the last message.

A quotation has the code `program-error`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise, takewhile
from typing import Final, NamedTuple

from control.insight.why.clues import graph
from control.insight.why.clues.entries import Entry, Level, entries
from control.insight.why.wording import TROUBLE, abridged, prose

MAX_QUOTE_LENGTH: Final = 600  # characters
MAX_ERRORS: Final = 3  # shown below a cause
RECENT_ENTRIES: Final = 8  # a program that has logged this much since an error has survived it
FINAL_ENTRIES: Final = 4  # a program that gives up prints little after the reason
_SUMMARY: Final = re.compile(
    r"(?:failed to (?:boot|start|load)|startup failed|aborting|aborted|exiting(?: now)?|will exit|"
    r"contains errors|(?:exit(?:ed)?|returned)(?: with)? (?:code|status) \d{1,3})[\W\d]{0,9}$|"
    r"\berror\S{1,3} (?:found|occurred\b(?!:))|\bg[ia]v(?:ing|e) up[^:]{0,80}$|^retrying[^:]{0,80}$|"
    r"^\W{0,9}(?:\w{1,20}\W{1,9})?(?:error|failed)\W{0,9}$|^bad request",
    re.IGNORECASE,
)
# What a program logs after an error without having got over it.
_AFTERMATH: Final = re.compile(
    r"\b(?:stop(?:ping|ped)|clos(?:ing|ed)|shut(?:ting)? ?down|killing|exit(?:ing|ed)|terminat(?:ing|ed)|retrying|again)\b",
    re.IGNORECASE,
)
# An error that names a step, but no reason. The line before it often has one.
_STEP: Final = re.compile(
    r"(?:\w{1,9}: )?(?:(?:cannot|could not|unable to|failed)[^:]{1,80}|[^:]{1,80} failed)$", re.IGNORECASE
)
_CONNECTION: Final = re.compile(
    r"connect|refused|timed? ?out|reach|no route|reset by peer|broken pipe|\b50[234]\b|^terminated$|"
    r"bad address|resol[uv]|no such host|not known|UnknownHost|host not found|\bENOTFOUND",
    re.IGNORECASE,
)
# Errors with the words of `_CONNECTION` that are about something else, or in which the server has answered.
_NO_CONNECTION: Final = re.compile(
    r"resolve (?:placeholder|dependenc|module|import)|limit.{0,40}reached|reached.{0,20}limit|too many (?:conn|client)|"
    r": FATAL: |unrecognized|worker timeout",
    re.IGNORECASE,
)
_LOGIN: Final = re.compile(
    r"\b40[13]\b|authenticat|unauthorized|password|wrongpass|login|credential|access denied|token|api.?key",
    re.IGNORECASE,
)
# How clients pass on a server's answer: in the exception of a driver, with a status, or with the server's own level.
_RELAYED: Final = re.compile(
    r"(?i:(?:sql|mongo|redis|grpc)[\w.]{0,60}(?:error|exception|state)|psycopg|asyncpg|rpc error|remote(?::| ?error)|\bpq:|"
    r"response|reply|from (?:the )?server|server (?:error|returned|said))|"
    r"Operational|Database|\bPG::|(?i:status|code|http\S{0,4})\W{1,3}[45]\d\d\b|"
    r"\b[45]\d\d [A-Z]|: (?:ERROR|FATAL): |^ERROR \d{4} "
)
# A quoted name, but no value of a structured log line; an address; a port; and a path.
_SUBJECTS: Final = (
    re.compile(r"\w ['\"`]([\w.-]{2,253})['\"`:]"),
    re.compile(r"(?:://|(?<![\w.-])(?=[a-z][\w.-]{0,252}:\d))([\w.-]{2,253})"),
    re.compile(r"(?<![\w.])(\d{1,3}(?:\.\d{1,3}){3})\b"),
    re.compile(r"(?:[a-z]:|\.\d{1,3}:|port )(\d{2,5})\b"),
    re.compile(r"(?<![\w:/.])(/[\w./-]{2,255})"),
)
# How resolvers and wait loops name a host that they cannot find.
_UNRESOLVED: Final = re.compile(
    r"(?:bad address|server can't find|nslookup: can't resolve|could not (?:resolve (?:host:?|address)|translate host name)|"
    r"tcp: lookup|lookup for host|ENOTFOUND|EAI_AGAIN|UnknownHostException:|host not found in upstream|unknown host:?|"
    r"failed to resolve|unable to resolve host(?: address)?|unknown (?:mysql )?server host) "
    r"['\"‘]?(?![a-z0-9+.-]{1,40}://)"  # a URL's scheme is not a host
    r"(?P<host>[a-z0-9][a-z0-9.-]{0,252}[a-z0-9])",
    re.IGNORECASE,
)
_ADDRESS: Final = re.compile(r"\d\.\d{1,3}\.\d|[a-z]:\d\d|://")
_COMMAND_ERROR: Final = re.compile(r"[\w.-]{1,40}: (?:error|fatal): ")  # how a command reports its own failure
_WORD: Final = re.compile(r"\w[\w.-]*")
_NUMBER: Final = re.compile(r"[0-9a-f-]{8,64}|\d{1,64}")


class Reading(NamedTuple):
    """What a log says about a failure.

    Attributes:
        errors: its last errors, the decisive one first.
        is_telling: the decisive error can explain a failure, because the program did not get over it.
        is_repeated: the log has the decisive error more than once, apart from its numbers.
        last_words: the last message that is neither routine nor about a shutdown. It stands in for an error.
    """

    errors: Sequence[str] = ()
    is_telling: bool = False
    is_repeated: bool = False
    last_words: str = ""


def read(lines: Sequence[str], *, has_exited: bool, healthy: Sequence[str] = ()) -> Reading:
    """Find the decisive error. `healthy` is the log of a replica that works.

    >>> read(["no such file: cache", "rebuilding it", "fatal: bad licence", "fatal: aborting"], has_exited=True).errors[0]
    'fatal: bad licence'
    """
    log = entries(lines)
    routine = {_shape(entry) for entry in entries(healthy)}
    for entry in log[:-1] if has_exited else log:
        if _shape(entry) in routine:
            entry.level = Level.NORMAL
    new = [entry for entry in log if _shape(entry) not in routine]
    last_words = _last_words(new or log)
    burst, afterwards = _last_burst(log if has_exited else log[-RECENT_ENTRIES:], has_exited=has_exited)
    if not burst:
        return Reading(last_words=last_words)
    ranked = _ranked(burst, log)
    decisive = ranked[0]
    is_repeated = Counter(map(_shape, log))[_shape(decisive)] > 1
    is_telling = is_repeated or burst[-1] is log[-1]
    if has_exited:
        # A bare line after regular entries is the message with which the program exits.
        has_later_words = afterwards > 1 and log[-1].level is Level.PLAIN and log[-2].level is Level.NORMAL
        is_final = (afterwards < FINAL_ENTRIES and not has_later_words) or _precedes_buffered_output(decisive, log)
        is_telling = is_final or decisive.message.lower().startswith(("panic", "fatal"))
    distinct: dict[str, str] = {}
    for entry in ranked:
        if entry is decisive or not _SUMMARY.search(entry.message):
            distinct.setdefault(_shape(entry), entry.message)
    return Reading(list(distinct.values())[:MAX_ERRORS], is_telling, is_repeated, last_words)


def last_errors(lines: Sequence[str]) -> list[str]:
    """The last errors of a program that has exited, the decisive one first.

    >>> last_errors(["Error: no such table", "    at Object.fail (db.js:1)", "WARN: cannot send metrics"])
    ['Error: no such table']
    """
    return list(read(lines, has_exited=True).errors)


def _last_burst(log: Sequence[Entry], *, has_exited: bool) -> tuple[list[Entry], int]:
    """Return the last errors that belong together, the oldest first, and how much the program has logged since."""
    burst: list[Entry] = []
    afterwards = 0
    gap = 0
    for entry in reversed(log):
        if entry.level >= Level.WORDED:
            burst.append(entry)
            gap = 0
        elif not (has_exited and _AFTERMATH.search(prose(entry.headline))):
            has_reason = any(not _SUMMARY.search(error.message) for error in burst)
            gap += 1
            afterwards += not burst
            if gap >= RECENT_ENTRIES or (has_reason and (entry.level is Level.NORMAL or gap > 1)):
                break
    return burst[::-1], afterwards


def _precedes_buffered_output(error: Entry, log: Sequence[Entry]) -> bool:
    """Standard output is buffered until the exit, so it can follow the error that caused the exit. It has no levels."""
    later = takewhile(lambda entry: entry is not error, reversed(log))
    return bool(_COMMAND_ERROR.match(error.message)) and all(entry.level is Level.PLAIN for entry in later)


def _ranked(burst: Sequence[Entry], log: Sequence[Entry]) -> list[Entry]:
    """Put the decisive error first. If the most severe one gives no reason, that is the entry before it."""
    counts = Counter(map(_shape, burst))

    def weight(entry: Entry) -> tuple[int, ...]:
        is_retried = counts[_shape(entry)] > 1 and is_about_connection(entry.message)  # it may have worked in the end
        is_vague = is_retried or bool(_STEP.match(entry.message))
        return not _SUMMARY.search(entry.message), not entry.is_wrapper, entry.level, not is_vague

    ranked = sorted(burst, key=weight, reverse=True)  # stable, so the first of equals wins
    for before, entry in pairwise(log):
        if entry is not ranked[0] or _SUMMARY.search(before.message):
            continue
        if _STEP.match(entry.message) and Level.WORDED <= before.level < entry.level:
            return [before, *ranked]
        if _SUMMARY.search(entry.message) and TROUBLE.search(prose(before.headline)):  # at any level
            return [before, *ranked]
    return ranked


def _last_words(log: Sequence[Entry]) -> str:
    """Some programs log their failure as a warning, so the words of an error count here at any level."""
    last = [entry for entry in log[-RECENT_ENTRIES:] if not _AFTERMATH.search(prose(entry.headline))][-FINAL_ENTRIES:]
    warnings = [entry for entry in last if entry.level is Level.NORMAL and TROUBLE.search(prose(entry.headline))]
    if last and last[-1].level is not Level.NORMAL:
        return last[-1].message
    return next((entry.message for entry in reversed(warnings or last or log)), "")


def _shape(entry: Entry) -> str:
    return _NUMBER.sub("", entry.headline)


def is_about_connection(error: str) -> bool:
    """Whether an error is probably the echo of a fault at the other end of a connection, or on the way."""
    words = prose(error)
    return bool(_CONNECTION.search(words)) and not _NO_CONNECTION.search(words)


def is_about_login(error: str) -> bool:
    return bool(_LOGIN.search(prose(error)))


def is_relayed(error: str) -> bool:
    """Whether an error may be a server's answer, whose files and limits are not those of the program that logs it."""
    return bool(_RELAYED.search(prose(error)))


def subjects(error: str) -> set[str]:
    """The hosts, ports, paths and quoted names that an error is about.

    >>> sorted(subjects("12:30:45 error: no route to db:5432 for user 'shop' after 100 ms"))
    ['5432', 'db', 'shop']
    """
    names = {name for pattern in _SUBJECTS for name in pattern.findall(error)} | {unresolved_host(error)}
    return (names | {"localhost"} if "127.0.0.1" in names else names) - {""}


def names_address(error: str) -> bool:
    return bool(_ADDRESS.search(error) or unresolved_host(error))


def unresolved_host(error: str) -> str:
    """The host name that an error could not resolve, or ""."""
    match = _UNRESOLVED.search(error)
    return match["host"] if match else ""


def clipped(error: str) -> str:
    """An error in one line, short enough to be shown below a cause."""
    return abridged(" ".join(error.split()), MAX_QUOTE_LENGTH)


def words(text: object) -> set[str]:
    """The names and numbers in a text."""
    return {word.rstrip(".-") for word in _WORD.findall(str(text)[: graph.MAX_TEXT]) if len(word) > 1}
