"""Keeps a cause to one short sentence, and a quoted error to its reason. What does not fit is shown as a detail."""

from __future__ import annotations

import re
from typing import Final

MAX_CAUSE_LENGTH: Final = 160  # characters
MAX_EXAMINED_LENGTH: Final = 4096  # characters; a message from a program or a controller can have any length
NOT_KNOWN: Final = "not known, but "
# A line without a level is checked against the cluster if its `prose` has one of these words. They never make it the
# error with which a program exits, so do not add a word for a program's message.
TROUBLE: Final = re.compile(
    r"error|exception|fatal|fail|denied|refused|forbidden|invalid|unable|cannot|can't|could ?n[o']t|"
    r"not (?:found|set|permitted|exist|allowed|known|a directory)|no (?:such|space|route)|missing|required|unknown|"
    r"timed? ?out|read.only|in use|bad address|ENOTFOUND|too many|unauthorized|unreachable|locked|rejected|"
    r"unbound|undefined|must be|is empty|is a directory|^terminated$",
    re.IGNORECASE,
)
# What says nothing although it may have such words: names, empty fields, counts of zero, and the names of fields.
_NO_PROSE: Final = re.compile(
    r"""(?<![\w/])/[\w./@+-]{1,255}|\b\w{1,20}://[^\s'"]{1,500}|(?<!\w)['"<][\w.-]{1,253}['">](?!: ?["\d])|"""
    r"(?<![\w-])(?!read-only)\w{1,63}(?:-\w{1,63}){1,9}|"
    r"""\b[\w.-]{1,60}(?:=|": ?)(?:0|null|<?nil>?|none|false|""|\[\])(?![\w.:])|"""
    r"\b(?:errors|failures|failed): 0(?![\w.:])|(?<![\w.:-])(?:0|no|without) (?:errors|failures)\b|"
    r"(?:^|[,;:] )0 (?:failed|rejected|missing)\b|"
    r"""(?<![\w.-])(?![\w.-]{0,60}(?:error|exception|fail|panic))(?:[\w.-]{1,60}=|(?<=")[\w.-]{1,60}":(?! [a-z]))""",
    re.IGNORECASE,
)
_PACKAGE: Final = re.compile(r"(?<![\w.'\"/-])(?:[a-z_][a-z0-9_]{0,40}\.){1,9}(?=[A-Z]\w{1,80}[:(])")
_CLAUSE_END: Final = re.compile(r"[,;.] |$")
_QUOTATION: Final = re.compile(r'"[^"]{0,500}"|`[^`]{0,500}`')
_SENTENCE_END: Final = re.compile(r"[.?!] (?=[A-Z])")
_ASIDE: Final = re.compile(r" \([^()]{1,500}\)")


def summarize(cause: str, prefix: str = "") -> tuple[str, str]:
    """Return the sentence for a cause, and the text that must be shown below it so that nothing is lost.

    `prefix` starts the sentence, and counts towards its length.

    >>> summarize("the disk is full. Free some space")
    ('the disk is full', 'Free some space')
    >>> summarize('it logs "Failed. Try again"')
    ('it logs "Failed. Try again"', '')
    """
    text = " ".join(cause[:MAX_EXAMINED_LENGTH].split())
    end = _SENTENCE_END.search(_without_quotations(text))
    first = f"{prefix}{text[: end.start()] if end else text}".rstrip()
    rest = text[end.end() :] if end else ""
    if len(first) <= MAX_CAUSE_LENGTH:
        return first, rest
    for aside in reversed(list(_ASIDE.finditer(_without_quotations(first)))):
        if len(first) > MAX_CAUSE_LENGTH:
            first = first[: aside.start()] + first[aside.end() :]
    if len(first) > MAX_CAUSE_LENGTH:
        first = first[: len(_without_quotations(first).partition("; ")[0])]
    shorten = abridged if first.endswith('"') else shortened
    return shorten(first, MAX_CAUSE_LENGTH), text


def _without_quotations(text: str) -> str:
    """Blank out quoted text, whose punctuation is not ours. Positions stay the same."""
    own, opening, quote = text.partition(' "') if text.endswith('"') else (text, "", "")  # it may contain quotes itself
    return _QUOTATION.sub(lambda match: "_" * len(match[0]), own) + "_" * len(opening + quote)


def prose(line: str) -> str:
    """Blank out the paths, names and empty fields of a log line, so that they decide nothing. Positions stay the same.

    >>> prose("GET /errors failed=0 for error-pages: denied").split()
    ['GET', 'for', ':', 'denied']
    """
    return _NO_PROSE.sub(lambda match: " " * len(match[0]), line)


def abridged(error: str, limit: int) -> str:
    """Shorten an error, and keep its last reason, which programs put after what they were doing.

    >>> abridged("connection to the server at db.example.test, port 5432 failed: password rejected, try again", 50)
    'connection… port 5432 failed: password rejected…'
    """
    error = error if len(error) <= limit else _PACKAGE.sub("", error)
    reasons = list(TROUBLE.finditer(prose(error)))
    if len(error) <= limit or not reasons or reasons[-1].end() < limit * 2 // 3:
        return shortened(error, limit)
    clause = _CLAUSE_END.search(error, reasons[-1].end())
    end = min(clause.start() if clause else len(error), reasons[-1].end() + limit // 3)
    if end < limit:
        return f"{error[:end]}…"
    head = shortened(error, limit // 4)
    tail = error[end - (limit - len(head) - 2) : end]
    return f"{head} {tail.partition(' ')[2] or tail}{'…' if end < len(error) else ''}"


def shortened(text: str, limit: int) -> str:
    """Cut a text off, after a word if one ends near the limit.

    >>> shortened("one two three", 10)
    'one two…'
    """
    if len(text) <= limit:
        return text
    start = text[: limit - 1]
    words = start.rpartition(" ")[0]
    return f"{(words if len(words) > limit * 0.6 else start).rstrip(',:; ')}…"
