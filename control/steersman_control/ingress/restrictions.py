"""Keeps the requests of a route that restricts access from being served without the restriction. Pure.

`Route.restricts_access` says which routes these are. Leaving one out is never enough, because its requests would then
match a wider route, often of the same application. So whatever cannot be served is closed: it returns an error.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from steersman.types.proxy import PathMatch, TextMatch
from steersman_common.text.regexes import tokens
from steersman_control.ingress.claims import overlap, stem
from steersman_control.ingress.rules import Rule, with_header

REJECTED: Final = "requests are rejected"  # in every message about a route that is closed
LITERAL: Final = re.compile(r"[-/_~A-Za-z0-9]|\\[-/._~]")  # a token that a request can spell in only one way
QUANTIFIERS: Final = ("*", "?", "{")
BEFORE_CANARIES: Final = 8  # an urgency


def fixed_prefix(pattern: str) -> PathMatch:
    r"""Return a match for every path that a regular expression could match. The expression may be invalid.

    >>> [fixed_prefix(text).value for text in (r"^/a\.b(?<!c)", "/admins?", "/a(b|c)", "/a|/b", "(/a)")]
    ['/a.b', '/admin', '/a', '/', '/']
    """
    parts = tokens(pattern.removeprefix("^"))
    length = next((index for index, part in enumerate(parts) if not LITERAL.fullmatch(part)), len(parts))
    if length < len(parts) and parts[length] in QUANTIFIERS:
        length = max(length - 1, 0)
    prefix = "".join(part[-1] for part in parts[:length])
    if _has_alternatives(parts) or not prefix.startswith("/"):
        prefix = "/"
    return PathMatch(value=prefix, kind="string", ignore_case=True)


def _has_alternatives(parts: Iterable[str]) -> bool:
    """Whether an expression has a `|` outside its groups."""
    depth = 0
    for part in parts:
        depth += part.startswith("(") - (part == ")")
        if part == "|" and depth <= 0:
            return True
    return False


def guards(refused: Iterable[Rule], served: Iterable[Rule]) -> Iterator[Rule]:
    """Close the paths of restricted rules that lost to another namespace, but only within their own namespace's rules."""
    restricted: dict[tuple[str, str], list[Rule]] = {}
    for rule in refused:
        if rule.claim is not None and rule.route.restricts_access:
            restricted.setdefault((rule.claim.namespace, rule.domain), []).append(rule)
    for wider in served:
        if wider.claim is None or not wider.route.backends:
            continue
        for rule in restricted.get((wider.claim.namespace, wider.domain), ()):
            if rule.rank < wider.rank and overlap(rule.route.match, wider.route.match):
                prefix = fixed_prefix(re.escape(stem(rule.route.match.path))).value
                path = TextMatch(name=":path", value=f"(?i){re.escape(prefix)}.*", kind="regex")
                yield with_header(wider, rule.route.closed(), path, BEFORE_CANARIES)
