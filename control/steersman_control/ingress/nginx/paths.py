"""Translates an Ingress' paths into matches.

Exact and Prefix follow Kubernetes' specification. ImplementationSpecific is a string prefix, as in nginx. A regular
expression is case-insensitive, and is anchored only at the start of the path.

Envoy's RE2 has no lookahead. But `A(?!B)C` is the same as "AC and not AB" if A can match only one length of text, and the
second part becomes a condition on the header :path.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from steersman.types.proxy import PathMatch, RequestMatch, TextMatch
from steersman_common.text.regexes import tokens
from steersman_control.ingress.expressions import Expressions

LOOKAHEADS: Final = ("(?!", "(?=")
MAX_LOOKAHEAD_PATH: Final = 1000  # characters; each lookahead repeats the text before it
QUANTIFIERS: Final = ("*", "+", "?", "{")
WITHOUT: Final = re.compile(r"(\((?:\?:)?)\(\?!([^()]*)\)\.\)\*\$$")  # ((?!B).)*$: the rest does not contain B
WITHIN_SEGMENT: Final = re.compile(r"(\[\^/\]|\\[dw]|\[(?:\w-\w|\\[dw.-]|[\w.])*-?\])[+*]", re.ASCII)
PATTERN_SYNTAX: Final = re.compile(r"[?#*|{\[^\\]|\.\+")  # unlike $ and parentheses, these are in no real path
NOT_A_PATTERN: Final = "it looks like a pattern, but is compared literally: write a prefix, or set use-regex"
UNSUPPORTED_LOOKAHEAD: Final = (
    "a lookahead is supported only after text of a fixed length or whole path segments, and not inside an alternative "
    "or a repetition. Give the excluded paths a rule of their own"
)


class UnusablePathError(Exception):
    """A regular expression that cannot be served. The message says why."""


def literal(path: str, path_type: str) -> RequestMatch:
    """Return the match for a path that is not a regular expression."""
    if path_type == "Exact":
        return RequestMatch(path=PathMatch(value=path, kind="exact"))
    if path_type == "ImplementationSpecific":
        path = path.removesuffix("*")  # as other controllers write a prefix
        if not path.endswith("/"):
            return RequestMatch(path=PathMatch(value=path, kind="string"))
    return RequestMatch(path=PathMatch(value=path.rstrip("/") or "/"))


def regex(path: str, expressions: Expressions) -> RequestMatch:
    """Return the match for a regular expression. Raises UnusablePathError."""
    conditions: list[TextMatch] = []
    if len(path) <= MAX_LOOKAHEAD_PATH and any(opening in path for opening in LOOKAHEADS):
        path, conditions = _without_lookaheads(path)
    whole = f"(?:{path}).*"
    quoted = [whole] if r"\Q" in path else []  # without \E, it would quote the closing parenthesis
    for pattern in (path, *quoted, *(condition.value for condition in conditions)):
        if problem := expressions.problem(pattern):
            raise UnusablePathError(problem)
    match = PathMatch(value=whole, kind="regex", ignore_case=True)
    return RequestMatch(path=match, headers=tuple(conditions))


def cookie_path(path: str, match: RequestMatch) -> str:
    """Return the default Path of a session cookie.

    A regular expression gives "/". ingress-nginx uses the expression itself, which no browser matches.
    """
    return path if match.path.kind != "regex" and re.fullmatch(r"[-/.~\w]+", path, re.ASCII) else "/"


def _without_lookaheads(path: str) -> tuple[str, list[TextMatch]]:
    """Remove an expression's lookaheads. Return the rest, and a condition on :path for each lookahead."""
    remaining = tokens(WITHOUT.sub(r"(?!.*(?:\2))\1.)*$", path))
    output: list[str] = []
    conditions = []
    while remaining:
        if remaining[0] not in LOOKAHEADS:
            output.append(remaining.pop(0))
            continue
        end = next((index for index, depth in enumerate(_depths(remaining)) if depth == 0), None)
        if end is None:
            raise UnusablePathError("missing )")
        opening, body, remaining = remaining[0], remaining[1:end], remaining[end + 1 :]
        open_groups = [0, *_depths(output)][-1]
        before = [*output, *")" * open_groups]
        if not _is_unambiguous("".join(before)) or not _always_applies(output, remaining, open_groups):
            raise UnusablePathError(UNSUPPORTED_LOOKAHEAD)
        pattern = "".join(map(_before_query, (*before, "(?:", *body, ")")))
        conditions.append(TextMatch(name=":path", value=f"(?i){pattern}.*", kind="regex", inverted=opening == "(?!"))
    return "".join(output), conditions


def _depths(parts: list[str], depth: int = 0) -> Iterator[int]:
    """The number of open groups after each token."""
    for part in parts:
        depth += part.startswith("(") - (part == ")")
        yield depth


def _is_unambiguous(pattern: str) -> bool:
    """Whether an expression can match only one prefix of a path."""
    if pattern.rstrip(")").endswith("/"):
        pattern = WITHIN_SEGMENT.sub("x", pattern)
    try:
        re.compile(f"(?<={pattern})")  # Python requires a fixed length here
    except (re.error, OverflowError, RecursionError):
        return False
    return True


def _always_applies(before: list[str], after: list[str], open_groups: int) -> bool:
    """Whether a lookahead between these tokens is outside all alternatives and repetitions."""
    lowest = open_groups
    for part, depth in zip(reversed(before), reversed(list(_depths(before))), strict=True):
        lowest = min(lowest, depth)
        if part == "|" and depth == lowest:
            return False
    lowest, closed = open_groups, True
    for part, depth in zip(after, _depths(after, open_groups), strict=True):
        if (part == "|" and depth == lowest) or (closed and part in QUANTIFIERS):
            return False
        lowest, closed = min(lowest, depth), depth < lowest
    return True


def _before_query(token: str) -> str:
    """Rewrite a token so that it does not match the query, which the header :path includes."""
    if token.startswith("[^") and token[2] not in "]-":
        return f"[^?{token[2:]}"
    return {".": "[^?]", "$": r"(?:\?.*)?$"}.get(token, token)
