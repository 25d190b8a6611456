"""Translates a route's conditions into Envoy's route matches.

nginx matches a path after it has merged repeated slashes and decoded %2F, but forwards the path as it was sent. Envoy
would forward the changed path, which breaks applications that have URLs in their paths. So each slash of the route's path
becomes a regular expression instead. Otherwise //admin would avoid the authentication of /admin.
Java's servers also drop a segment's parameters, so the restricted path /admin/users matches /admin;a/users too.
"""

from __future__ import annotations

import re
from typing import Final

from google.protobuf.wrappers_pb2 import BoolValue

from steersman.types.proxy import PathMatch, Route, TextMatch
from steersman_common.text.regexes import tokens
from steersman_node.envoy.api import matcher_pb2, route_pb2

SLASHES: Final = "(?:(?:/|%2[fF])+)"
PARAMETERS: Final = "(?:;[^/]*)?"
SEGMENT_END: Final = f"(?:(?:{PARAMETERS}{SLASHES})+)"
UNRESERVED: Final = re.compile(r"[-/._~A-Za-z0-9]")
# A token for one character that a client may encode. A bare comma can be part of a repetition.
ENCODABLE: Final = re.compile(r"""[ "&':;=@]|[^\x00-\x7f]|\\[ !$&'()*+,:;=@\[\]{|}]""")
# The regular expression's suffix for each path type.
ENDINGS: Final = {"exact": "", "prefix": "(?:/.*)?", "string": ".*"}


def request_match(route: Route) -> route_pb2.RouteMatch:
    match, path = route.match, route.match.path
    route_match = route_pb2.RouteMatch(
        headers=[_header(header, route) for header in match.headers],
        query_parameters=[
            route_pb2.QueryParameterMatcher(name=parameter.name, string_match=_text(parameter))
            for parameter in match.query
        ],
    )
    if match.method:
        route_match.headers.add(name=":method", string_match=matcher_pb2.StringMatcher(exact=match.method))
    if path.kind == "prefix" and path.value == "/":
        route_match.prefix = "/"
    elif route.restricts_access:
        route_match.safe_regex.regex = _with_parameters(_regex(path))
    elif route.merge_slashes or path.kind in ("regex", "string"):
        route_match.safe_regex.regex = with_merged_slashes(_regex(path)) if route.merge_slashes else _regex(path)
    else:
        if path.ignore_case:
            route_match.case_sensitive.CopyFrom(BoolValue(value=False))
        if path.kind == "exact":
            route_match.path = path.value
        else:
            route_match.path_separated_prefix = path.value
    return route_match


def with_merged_slashes(pattern: str) -> str:
    """Return a regular expression that also matches repeated slashes, and its characters in percent-encoding."""
    return "".join(map(_any_spelling, tokens(pattern)))


def _with_parameters(pattern: str) -> str:
    """Like `with_merged_slashes`, but each segment may also have parameters."""
    spellings = {"/": SEGMENT_END, r"\/": SEGMENT_END, "$": f"{PARAMETERS}$"}
    return f"(?:{''.join(spellings.get(token) or _any_spelling(token) for token in tokens(pattern))}){PARAMETERS}"


def _any_spelling(token: str) -> str:
    if token in ("/", r"\/"):
        return SLASHES
    return _literal(token[-1]) if ENCODABLE.fullmatch(token) else token


def _regex(path: PathMatch) -> str:
    pattern = path.value if path.kind == "regex" else _literal(path.value) + ENDINGS[path.kind]
    return f"(?i){pattern}" if path.ignore_case else pattern


def _literal(path: str) -> str:
    """Return a regular expression for a literal path, in which characters may be percent-encoded.

    Envoy has already decoded the unreserved characters.
    """
    return "".join(
        re.escape(character)
        if UNRESERVED.fullmatch(character)
        else f"(?:{re.escape(character)}|(?i:{''.join(f'%{byte:02X}' for byte in character.encode())}))"
        for character in path
    )


def _header(match: TextMatch, route: Route) -> route_pb2.HeaderMatcher:
    matcher = route_pb2.HeaderMatcher(name=match.name, invert_match=match.inverted)
    if match.kind == "present":
        matcher.present_match = True
    elif route.restricts_access and match.name == ":path" and not match.inverted:
        matcher.string_match.safe_regex.regex = _with_parameters(match.value)
    elif route.merge_slashes and match.name == ":path":
        matcher.string_match.safe_regex.regex = with_merged_slashes(match.value)
    else:
        matcher.string_match.CopyFrom(_text(match))
    return matcher


def _text(match: TextMatch) -> matcher_pb2.StringMatcher:
    if match.kind == "regex":
        return matcher_pb2.StringMatcher(safe_regex=matcher_pb2.RegexMatcher(regex=match.value))
    if match.kind == "prefix":
        return matcher_pb2.StringMatcher(prefix=match.value)
    return matcher_pb2.StringMatcher(exact=match.value)
