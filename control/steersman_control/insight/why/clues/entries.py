"""Reads a log as entries: one for each message, with its level, and without times, stack frames or usage texts.

This module knows the forms of logs, and no program's messages. A level that a line states decides. The words of a line
without one can make it worth checking, but never an error.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

from steersman_control.insight.why.wording import TROUBLE, prose

MAX_LINE_LENGTH: Final = 2048  # characters of a line that are examined
MAX_RECORD_LENGTH: Final = 65536  # a JSON line can contain a whole traceback
MAX_LINES: Final = 5  # of one entry


class Level(IntEnum):
    """How a program has marked an entry."""

    NORMAL = 0  # it states a level below "error"
    PLAIN = 1  # it states no level
    WORDED = 2  # it states no level, but its words are worth checking against the cluster
    ERROR = 3
    FATAL = 4
    EXCEPTION = 5


@dataclass(slots=True)
class Entry:
    """One message. The first line of `message` can stand alone.

    Attributes:
        is_open: the following lines belong to it, unless they start with a time or a level.
        has_stamp: it starts with a time or is a banner, so an empty line does not end it.
        is_wrapper: an exception that only passes on another one.
    """

    message: str
    level: Level
    is_open: bool = False
    has_stamp: bool = False
    is_wrapper: bool = False

    @property
    def headline(self) -> str:
        return self.message.partition("\n")[0]


LEVELS: Final = {
    **dict.fromkeys(("fatal", "fata", "ftl", "panic", "emerg", "alert", "crit", "critical", "f", "60"), Level.FATAL),
    **dict.fromkeys(("error", "err", "erro", "eror", "severe", "e", "50"), Level.ERROR),
    **dict.fromkeys(("warning", "warn", "wrn", "w", "40"), Level.NORMAL),
    **dict.fromkeys(("notice", "note", "info", "inf", "i", "30"), Level.NORMAL),
    **dict.fromkeys(("debug", "dbg", "trace", "d", "20", "10"), Level.NORMAL),
}
LEVEL_FIELDS: Final = ("level", "lvl", "severity", "levelname", "log.level", "@level", "s")
MESSAGE_FIELDS: Final = ("msg", "message", "@message", "event")
ERROR_FIELDS: Final = ("err", "error", "error.message", "err.message", "exception", "exc_info", "stack_trace", "reason")
_ROUTINE_FIELD: Final = re.compile(r"^(?:t|ts|v|pid|hostname|caller|source|logger)$|time|stack")
_NAMES: Final = "|".join(name for name in LEVELS if len(name) > 2)
# A level is in capitals, in brackets, before a colon, or the letter before the date in Go's klog. Anything may precede
# "warning:", such as the name of a class of warnings.
_LEVEL: Final = re.compile(
    rf"(?<![\w/.=-])(?<![Ll]evel )(?<![Ll]evel: )({_NAMES.upper()})(?![\w.=-])|"
    rf"\[(?:\w{{1,20}}:)?((?i:{_NAMES})) {{0,3}}\]|"
    rf"^(?:[\w.-]{{1,40}}(?:\[[\d:]{{1,20}}\])?:? )?((?i:{_NAMES}))(?: error)?:|((?i:warning)):|"
    rf"^npm (error|warn)\b|^([IWEF])\d{{4}} |^[\d :.T+-]{{20,30}} ([IWEF]) "
)
# The routine levels of PostgreSQL and Redis. Redis' highest level, `#`, is for greetings and fatal errors alike.
_ROUTINE_LEVEL: Final = re.compile(r"\] LOG: |^\d{1,9}:[A-Z] [\w :.]{20,30} [.*-] ")
_TIME: Final = r"\d\d?:\d\d:\d\d(?:[.,]\d{1,9})?(?:Z| ?[+-]\d\d:?\d\d| UTC| GMT)?"
_HAS_TIME: Final = re.compile(rf"{_TIME}|^\[?\d{{10}}\b")
# What precedes a message: up to the time, and then the level, the thread and the process.
_STAMP: Final = re.compile(
    rf"(?:[\w\[][\w/:, \[-]{{0,26}}?{_TIME}(?:[\w :/-]{{0,24}}\])?|\d{{10}}:|\[\d{{10}}\]|\[(?i:{_NAMES}) {{0,3}}\])"
    rf"(?:\s{{0,9}}\[[\w :/.#-]{{1,40}}\]|\s{{1,9}}(?:[(<][\d.]{{1,20}}[)>]|[\d#*]{{1,20}}:?|[:|-]{{1,3}}|"
    rf"[\w.]{{1,60}}:\d{{1,6}}\]|{_NAMES.upper()})(?!\S)){{0,9}}[:|]?(?!\S)"
)
_RULER: Final = re.compile(r"[*=#_~-]{3,200}$")
_PAIR: Final = re.compile(r'(?<!\S)([\w.@-]{1,60})=("(?:[^"\\]|\\.){0,2000}"|\S{0,500})')
_COLOUR: Final = re.compile(r"\x1b\[[0-9;]{0,20}m")
_MARGIN: Final = re.compile(r"^ {2,12}[|+] ")  # of Python's exception groups
_FRAME: Final = re.compile(
    r"\s{1,40}(?:at |File \"|from |\.\.\. |\S{1,500}:\d{1,6}(?: \+0x|$))|"
    r"\s{0,9}(?:#\d{1,3} |\d{1,3}: 0x|\+-[+-]|-{3,99}(?: |$)|[}\]]$)|"
    r"Node\.js v\d|goroutine \d|created by |\[signal |[\w./*()\[\]-]{1,300}\((?:[{0.].{0,300})?\)$|"
    r"(?i:[a-z ]{0,20}(?:stack ?trace|backtrace|stack)):?$"
)
_EXCEPTION: Final = re.compile(
    r"(?:Exception in thread \"[^\"]{0,99}\" |Unhandled exception\. |Uncaught )?"
    r"(?P<text>[\w.$]{1,200}(?:Error|Exception)(?: \[\w{1,60}\])?(?:: .{0,2048}|$))"
)
_CLASS_NAME: Final = re.compile(r"[\w.$]{0,200}[A-Z]\w{1,80}(?: \[\w{1,60}\])?: ")  # an exception, if frames follow
_RUBY_EXCEPTION: Final = re.compile(r"\S{1,300}:\d{1,6}:in [`'][^']{1,200}': (?P<text>.{1,2048})")
_CAUSE: Final = re.compile(r"\s{0,12}(?:Caused by: |\[cause\]: |---> )(?P<text>\S.{0,2048})")
_CHAINED: Final = ("During handling of the above exception", "The above exception was the direct cause")
_PANIC: Final = re.compile(r"\bpanic(?:ked at| serving)\b|^Fatal error\b")
_DETAIL: Final = re.compile(r"(?:[\w.-]{1,40}: )?(?:detail|context):", re.IGNORECASE)
_ADVICE: Final = re.compile(r"(?:[\w.-]{1,40}: )?(?:hint|tip|note|statement):", re.IGNORECASE)
_USAGE: Final = re.compile(r"usage(?: of \S{1,200})?:", re.IGNORECASE)
_ANNOUNCEMENT: Final = re.compile(r"(?::|\b(?:checks failed|errors occurred)\.?)$")
# The program says that it carries on, or a server has no file for a client's request.
_TOLERATED: Final = re.compile(
    r"using (?:the )?default|ignor(?:ed|ing)|skipping|falling back|no such file.{0,500} HTTP/\d",
    re.IGNORECASE,
)


def entries(lines: Sequence[str]) -> list[Entry]:
    """Return the entries of a log, the oldest first.

    >>> entries(["12:30:45 INFO starting", "a.Failed: no pool", "    at a.main()", "Caused by: a.Full: 9 of 9"])[-1].message
    'a.Full: 9 of 9'
    """
    reader = _Reader()
    for line in lines:
        reader.read(line)
    return reader.entries


class _Reader:
    """Adds lines to entries. What a line means depends on the block that it is in, such as a traceback."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self._current: Entry | None = None  # the entry that the next line may continue
        self._in_traceback = False  # Python's, whose exception follows the frames
        self._in_help = False
        self._is_tolerated = False  # a traceback below a warning

    def read(self, raw: str) -> None:
        if record := _record(raw):
            self._add(_of_record(record))
            return
        half = MAX_LINE_LENGTH // 2
        line = raw if len(raw) <= MAX_LINE_LENGTH else f"{raw[:half]} … {raw[-half:]}"
        line = _COLOUR.sub("", line).rstrip()
        line = _MARGIN.sub("", line) if self._in_traceback or "Traceback (" in line else line
        if not self._read_traceback(line) and not self._read_exception(line):
            self._read_message(line)

    def _add(self, entry: Entry) -> None:
        self.entries.append(entry)
        self._current = entry
        self._in_help = False

    def _read_traceback(self, line: str) -> bool:
        """Read what surrounds an exception, and return whether the line was a part of that."""
        last = self._current
        if line.endswith("Traceback (most recent call last):"):
            self._in_traceback = True
            self._is_tolerated = last is not None and last.message.lower().startswith("warn")
        elif line.startswith(_CHAINED) or line.lstrip().startswith("+-+-"):
            for outer in self.entries[-1:]:
                outer.is_wrapper = True
        elif self._in_traceback and line[:1].strip() and not _HAS_TIME.search(line[:60]):
            self._in_traceback = False
            self._add(Entry(line, Level.NORMAL if self._is_tolerated else Level.EXCEPTION, is_open=True))
            return True
        elif line.strip() == "^" and last and last.level <= Level.WORDED:  # it points into a line of source code
            self.entries.pop()
        elif _FRAME.match(line):
            if last and last.level in (Level.PLAIN, Level.WORDED) and _CLASS_NAME.match(last.message):
                last.level = Level.EXCEPTION
            if last and last.level >= Level.ERROR and line.endswith(":"):  # the heading of a list
                last.is_open = True
                return True
        elif not (self._in_traceback and not line[:1].strip()):
            return False
        self._current = None
        return True

    def _read_exception(self, line: str) -> bool:
        if cause := _CAUSE.match(line):
            level = Level.EXCEPTION
            for outer in self.entries[-1:]:
                outer.is_wrapper = True
                level = Level.NORMAL if outer.level is Level.NORMAL else level
            self._add(Entry(cause["text"], level, is_open=True))
        elif exception := _EXCEPTION.match(line) or _RUBY_EXCEPTION.match(line):
            is_tolerated = self._current is not None and self._current.message.lower().startswith("warn")
            self._add(Entry(exception["text"], Level.NORMAL if is_tolerated else Level.EXCEPTION, is_open=True))
        else:
            return False
        return True

    def _read_message(self, line: str) -> None:
        last = self._current
        stamp = _STAMP.match(line)
        text = " ".join(line[stamp.end() if stamp else 0 :].split()).removeprefix("LOG: ")
        stated = _stated_level(line, text)
        is_bare = stated is None and not _HAS_TIME.search(line[:80])
        is_announced = last is not None and last.level >= Level.WORDED and bool(_ANNOUNCEMENT.search(last.message))
        if not text or _RULER.match(text):
            continues = last is not None and (is_announced or last.has_stamp or last.level is Level.EXCEPTION)
            self._current = last if continues else None
        elif _ADVICE.match(text):
            self._current = None
            self._in_help = self._follows_error()
        elif text == "Caused by:" and self.entries:
            self._current = self.entries[-1]
            self._current.is_open = True
        elif _USAGE.match(text):
            if not self.entries or self.entries[-1].level is Level.NORMAL:  # else that entry says what is wrong
                self._add(Entry(text, Level.PLAIN))
            self._in_help = True
        elif self._in_help and is_bare:
            return
        elif last and is_announced and is_bare:
            last.message = f"{last.message} {text}"[:MAX_LINE_LENGTH]
            last.is_open = last.level >= Level.ERROR
        elif last and (_DETAIL.match(text) or (is_bare and (last.is_open or line[0].isspace()))):
            is_repeated = last.message.endswith(f": {text}")  # an exception's text, printed again by its handler
            if last.message.count("\n") + 1 < MAX_LINES and not is_repeated:
                last.message += f"\n{text}"
            last.is_open = last.is_open and last.message.count("\n") + 1 < MAX_LINES
        elif not (is_bare and line[0].isspace() and self._follows_error()):  # the fields of an exception
            level = _worded(text) if stated is None else stated
            is_warning = stated is Level.NORMAL and "warn" in line[:80].lower() and "warn" not in text.lower()
            is_open = level >= Level.ERROR and (stamp is not None or text.endswith("***"))
            self._add(Entry(f"WARN {text}" if is_warning else text, level, is_open=is_open, has_stamp=is_open))

    def _follows_error(self) -> bool:
        return any(entry.level >= Level.WORDED for entry in self.entries[-1:])


def _stated_level(line: str, text: str) -> Level | None:
    """The level in a whole line, or at the start of its message `text`."""
    if _ROUTINE_LEVEL.search(line[:100]):
        return Level.NORMAL
    match = _LEVEL.search(line[:100]) or _LEVEL.search(text[:100])
    level = LEVELS[next(filter(None, match.groups())).lower()] if match else None
    if level is not Level.NORMAL and _PANIC.search(text):
        return Level.FATAL
    return Level.PLAIN if level is Level.ERROR and _TOLERATED.search(text) and "HTTP/" in text else level


def _worded(text: str) -> Level:
    words = prose(text)
    return Level.WORDED if TROUBLE.search(words) and not _TOLERATED.search(words) else Level.PLAIN


# --- JSON and logfmt ---


def _record(line: str) -> Mapping[str, Any]:
    """The fields of a structured line. Empty for any other line, and for one without a known field for its text."""
    fields: Mapping[str, Any] = {}
    if line.startswith("{") and len(line) <= MAX_RECORD_LENGTH:
        try:
            fields = json.loads(line)
        except (ValueError, RecursionError):
            return {}
        nested = (value for value in fields.values() if isinstance(value, dict))
        fields = {name: part[name] for part in nested for name in ERROR_FIELDS if name in part} | dict(fields)
    elif _PAIR.match(line):
        pairs = _PAIR.findall(line[: 2 * MAX_LINE_LENGTH])
        fields = {name: _unquoted(value) for name, value in pairs}
    return fields if any(name in fields for name in (*LEVEL_FIELDS, *MESSAGE_FIELDS, *ERROR_FIELDS)) else {}


def _unquoted(value: str) -> str:
    if not value.startswith('"'):
        return value
    return value[1:].removesuffix('"').replace('\\"', '"').replace("\\n", " ").replace("\\t", " ")


def _of_record(fields: Mapping[str, Any]) -> Entry:
    """Join a record's message and error. Its other fields, which may name a file or a host, are the second line."""
    errors = list(_texts(fields, ERROR_FIELDS))
    message = ": ".join(dict.fromkeys((*_texts(fields, MESSAGE_FIELDS), *errors)))
    others = " ".join(
        f"{name}={value}"
        for name, value in fields.items()
        if isinstance(value, str | int)
        and name not in (*LEVEL_FIELDS, *MESSAGE_FIELDS, *ERROR_FIELDS)
        and not _ROUTINE_FIELD.search(name)
    )
    lines = (" ".join(line[:MAX_LINE_LENGTH].split()) for line in (message, others) if line)
    text = "\n".join(lines)
    stated = (LEVELS.get(str(fields[name]).lower()) for name in LEVEL_FIELDS if name in fields)
    level = next((level for level in stated if level is not None), None)
    if level is None:
        level = Level.ERROR if errors and "reason" not in fields else _worded(text)
    return Entry(text, level)


def _texts(fields: Mapping[str, Any], names: Sequence[str]) -> Iterator[str]:
    """Yield the texts in some fields. A traceback gives its exception."""
    for name in names:
        value = fields.get(name)
        value = value.get("message") if isinstance(value, dict) else value
        if not isinstance(value, str) or value in ("", "nil", "<nil>", "null"):
            continue
        lines = (line for line in value.splitlines() if not line.startswith("{"))  # records are not nested
        exceptions = [entry for entry in entries(list(lines)) if entry.level >= Level.FATAL] if "\n" in value else []
        yield exceptions[-1].headline if exceptions else value
