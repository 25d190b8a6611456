"""Reads a container's log for an excerpt and for its last errors, and says what kind of error a line is.

No line can be known to be the reason for an exit, so the answer always has an excerpt: the first error of the run, its
last errors, and its last entries. A program exits *with an error* only if it has marked the line as one, or the line is
an exception, and it has logged nothing since but that it shuts down. Otherwise the answer quotes its last words.

Of several errors in a row, the first is quoted. A line that only introduces a traceback or names a failed step gives way
to the error with the reason. If the program went on between two errors that both give a reason, either may have ended
it, and neither is quoted as the cause.

The last errors are also checked against the cluster. There, a line without a level counts if it has the words of an
error, because a fact must confirm it anyway. Errors that a healthy replica logs too explain nothing.

The log is plain text, JSON or logfmt: its last 400 lines, or the last 40 if those exceed 64 KiB. Of a chain of
exceptions, the answer quotes Python's last one, or the innermost `Caused by`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from itertools import dropwhile, pairwise, takewhile
from typing import Final, NamedTuple

from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.clues.entries import Entry, Level, entries
from steersman_control.insight.why.wording import abridged, prose

MAX_QUOTE_LENGTH: Final = 600  # characters
MAX_ERRORS: Final = 3  # shown below a cause
RECENT_ENTRIES: Final = 8  # a program that has logged this much since an error has survived it
LAST_ENTRIES: Final = 5  # in an excerpt, which must leave room on the screen for the cause and the fix
GAP: Final = "…"  # stands for the entries that an excerpt leaves out
# A program says that it ends or retries, so it has not got over the error before.
_ENDING: Final = re.compile(
    r"\b(?:stop(?:ping|ped)|clos(?:ing|ed)|shut(?:ting)? ?down|exit(?:ing|ed| status)|abort(?:ing|ed)|g[ia]v(?:ing|e) up|"
    r"terminat(?:ing|ed)|failed to boot|retrying|try again)\b",
    re.IGNORECASE,
)
# An error that names a step, but no reason.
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
_WORD: Final = re.compile(r"\w[\w.-]*")
_NUMBER: Final = re.compile(r"[0-9a-f-]{8,64}|\d{1,64}")


class Reading(NamedTuple):
    """What a log says about a failure.

    Attributes:
        errors: its last errors, the one that most likely explains the failure first.
        is_telling: that error can explain a failure, because the program did not get over it.
        is_repeated: the log has that error more than once, apart from its numbers.
        final_errors: the number of errors with which the program has exited, by its own marks.
        is_ambiguous: shortly before those, it has marked another error, which it may or may not have survived.
        last_words: its last message.
        excerpt: its first error, its last errors and its last messages, the oldest first.
    """

    errors: Sequence[str] = ()
    is_telling: bool = False
    is_repeated: bool = False
    final_errors: int = 0
    is_ambiguous: bool = False
    last_words: str = ""
    excerpt: Sequence[str] = ()


def read(
    lines: Sequence[str], *, has_exited: bool, healthy: Sequence[str] = (), skips_lookups: bool = False
) -> Reading:
    """Read a log. `healthy` is the log of a replica that works. `skips_lookups` leaves out failed lookups.

    >>> read(["no such file: cache", "rebuilding it", "fatal: bad licence", "fatal: aborting"], has_exited=True).errors[0]
    'fatal: bad licence'
    """
    log = entries(lines)
    if skips_lookups:
        log = [entry for entry in log if not unresolved_host(entry.message)]
    if not log:
        return Reading()
    routine = {_shape(entry) for entry in entries(healthy)}
    for entry in log[:-1] if has_exited else log:
        if _shape(entry) in routine:
            entry.level = Level.NORMAL
    burst = _last_burst(log)
    earlier = _shortly_before(log, burst) if has_exited else []
    if earlier and all(_is_vague(entry) for entry in burst):
        burst = [*earlier, *burst]
        earlier = []
    ranked = _ranked(burst)[:MAX_ERRORS]
    reading = Reading(last_words=log[-1].message, excerpt=_excerpt(log, [*earlier[:1], *ranked[:1]]))
    if not burst:
        return reading
    later = list(takewhile(lambda entry: entry is not burst[-1], reversed(log)))[::-1]
    if sum(not (has_exited and _is_ending(entry)) for entry in later) >= RECENT_ENTRIES:
        return reading
    is_repeated = Counter(map(_shape, log))[_shape(ranked[0])] > 1
    # Standard output and standard error are not in order, so plain lines may be older than the error before them.
    may_be_older = all(entry.level is Level.PLAIN for entry in later)
    is_final = _is_shutdown(later) or (may_be_older and burst[-1].level is Level.FATAL)
    is_last = is_final or (may_be_older and len(later) == 1)
    final_errors = _count_marked(burst, ranked[0]) if has_exited and is_final else 0
    return reading._replace(
        errors=[entry.message for entry in ranked],
        is_telling=is_last if has_exited else is_repeated or not later,
        is_repeated=is_repeated,
        final_errors=final_errors,
        is_ambiguous=bool(final_errors and earlier),
    )


def last_errors(lines: Sequence[str]) -> list[str]:
    """The last errors of a program that has exited.

    >>> last_errors(["Error: no such table", "    at Object.fail (db.js:1)", "WARN: cannot send metrics"])
    ['Error: no such table']
    """
    return list(read(lines, has_exited=True).errors)


def _last_burst(log: Sequence[Entry]) -> list[Entry]:
    """Return the last errors that follow each other, the oldest first."""
    burst: list[Entry] = []
    for entry in dropwhile(lambda entry: entry.level < Level.WORDED, reversed(log)):
        if entry.level >= Level.WORDED:
            burst.append(entry)
        elif not _is_ending(entry):
            break
    return burst[::-1]


def _shortly_before(log: Sequence[Entry], burst: Sequence[Entry]) -> list[Entry]:
    """Return the other marked errors that came shortly before a burst, the oldest first."""
    if not burst:
        return []
    before = list(takewhile(lambda entry: entry is not burst[0], log))
    counts = Counter(map(_shape, log))
    repeated = set(map(_shape, burst))
    return [
        entry
        for entry in before[-RECENT_ENTRIES:]
        if entry.level >= Level.ERROR and _shape(entry) not in repeated
        if not (_is_ending(entry) or _is_retried(entry, counts))
    ]


def _is_vague(entry: Entry) -> bool:
    """Whether an error says no more than that a step has failed, or that the program ends."""
    if entry.level is Level.EXCEPTION:
        return entry.message.endswith(" failed") and not subjects(entry.message)
    return bool(_STEP.match(entry.message) and not subjects(entry.message)) or _is_ending(entry)


def _is_retried(entry: Entry, counts: Counter[str]) -> bool:
    """Whether an entry is one of several failed attempts to connect, which may have worked in the end."""
    return counts[_shape(entry)] > 1 and is_about_connection(entry.message)


def _ranked(burst: Sequence[Entry]) -> list[Entry]:
    """Return the different errors, starting with the earliest one that the program marked and that gives a reason."""
    counts = Counter(map(_shape, burst))
    headings = {id(entry) for entry, following in pairwise(burst) if _introduces(entry, following)}

    def weight(entry: Entry) -> tuple[bool, ...]:
        has_reason = not (_is_vague(entry) or _is_retried(entry, counts))
        stands_alone = not (entry.is_wrapper or id(entry) in headings)
        return stands_alone, entry.level >= Level.ERROR, has_reason

    distinct: dict[str, Entry] = {}
    for entry in sorted(burst, key=weight, reverse=True):  # stable, so the first of equals wins
        distinct.setdefault(_shape(entry), entry)
    return list(distinct.values())


def _introduces(entry: Entry, following: Entry) -> bool:
    """Whether an entry is the line with which a program logs the exception after it."""
    return entry.level is not Level.EXCEPTION and following.level is Level.EXCEPTION and not _is_vague(following)


def _count_marked(burst: Sequence[Entry], chosen: Entry) -> int:
    """Count the marked errors from the chosen one on. Return 0 if the program says more after them."""
    since = list(dropwhile(lambda entry: entry is not chosen, burst))
    if chosen.level is Level.EXCEPTION:  # a supervisor reports the end of its worker as further errors
        since = [entry for entry in since if entry is chosen or not (entry.is_wrapper or _is_ending(entry))]
    if min(chosen.level, since[-1].level) < Level.ERROR:
        return 0
    return len({_shape(entry) for entry in since if entry.level >= Level.ERROR})


def _excerpt(log: Sequence[Entry], chosen: Sequence[Entry]) -> list[str]:
    """Select the first error, the last errors, the `chosen` ones and the last entries. Each message is shown once."""
    suspicious = [entry for entry in log if entry.level >= Level.WORDED]
    marked = [entry for entry in suspicious if entry.level >= Level.ERROR]
    first_error = (marked or suspicious)[:1]
    selected = {entry.message for entry in (*first_error, *chosen, *suspicious[-MAX_ERRORS:])}
    newest_first = list(dict.fromkeys(entry.message for entry in reversed(log)))
    last = newest_first[:LAST_ENTRIES]
    earlier = newest_first[LAST_ENTRIES:]
    errors = [message for message in earlier if message in selected]
    gap = [GAP] if errors and errors != earlier[: len(errors)] else []
    return [*last, *gap, *errors][::-1]


def _is_shutdown(later: Sequence[Entry]) -> bool:
    """Whether a program has done nothing but end after an error."""
    return all(map(_is_ending, later[:1])) and all(_ENDING.search(entry.headline) for entry in later[1:])


def _is_ending(entry: Entry) -> bool:
    """Whether an entry only says that the program ends. A warning or a second clause may give a reason of its own."""
    words = prose(entry.headline)
    has_reason = entry.level is Level.WORDED or ", " in words or "warn" in words.lower()
    return bool(_ENDING.search(words)) and not has_reason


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
