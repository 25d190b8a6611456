"""Canary Ingresses, which take a part of the requests of another Ingress with the same host and path.

As in ingress-nginx, a canary contributes only its Service. All other settings come from the main Ingress. So a
canary that restricts access further is not served.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from steersman.types.proxy import Backend, HashBy, HeaderChanges, Route, TextMatch
from steersman_control.ingress.expressions import Expressions
from steersman_control.ingress.nginx.values import TOKEN, Annotations
from steersman_control.ingress.rules import Rule, with_header

MIN_TOTAL: Final = 100
BY_COOKIE, BY_HEADER, BY_SESSION = 2, 4, 6  # the priority of each rule; the gaps are for redirects to HTTPS


@dataclass(frozen=True, slots=True)
class Canary:
    """Selects a canary's requests: by session if it is `sticky`, then by header, by cookie, and finally by weight."""

    header: str = ""
    value: str = ""
    pattern: str = ""
    cookie: str = ""
    weight: int = 0
    total: int = MIN_TOTAL
    sticky: bool = True


def canary_of(reader: Annotations) -> Canary | None:
    header, pattern = reader.text("canary-by-header", syntax=TOKEN), reader.text("canary-by-header-pattern")
    if pattern and (problem := Expressions().problem(pattern)):
        reader.invalid("canary-by-header-pattern", f"not a usable regular expression: {problem}")
        header = pattern = ""
    behavior = reader.raw("affinity-canary-behavior")
    if behavior not in ("", "sticky", "legacy"):
        reader.invalid("affinity-canary-behavior", "neither sticky nor legacy")
    canary = Canary(
        header=header,
        value=reader.text("canary-by-header-value"),
        pattern=pattern,
        cookie=reader.text("canary-by-cookie", syntax=TOKEN),
        weight=reader.number("canary-weight"),
        total=max(reader.number("canary-weight-total"), MIN_TOTAL),
        sticky=behavior != "legacy",
    )
    return canary if reader.flag("canary") else None


def would_lose_restriction(main: Route, canary: Route) -> bool:
    """Whether a canary's backend would be served without a restriction of the canary's own."""
    return bool(main.backends and canary.backends) and not canary.restrictions <= main.restrictions


def split(rule: Rule, canary: Canary, other: Route) -> Iterator[Rule]:
    """Return the rules that replace the main Ingress' rule. `other` is the canary's route."""
    route = rule.route
    if not route.backends or not other.backends or would_lose_restriction(route, other):
        yield rule
        return
    main = route.backends[0]
    alternative = replace(main, service=other.backends[0].service, port=other.backends[0].port)
    canary_route = replace(route, name=other.name, backends=(alternative,))
    if canary.header:
        yield from _by_header(rule, canary, canary_route)
    if canary.cookie:
        yield from _by_cookie(rule, canary.cookie, canary_route, BY_COOKIE)
    session = next((key for key in route.hash_by if key.ttl is not None), None) if canary.sticky else None
    weight = min(canary.weight, canary.total)
    if not weight:
        yield rule
        return
    if session is not None:
        name = f"{session.name}-canary"
        yield from _by_cookie(rule, name, canary_route, BY_SESSION)
        main, alternative = (
            _with_cookie(main, f"{name}=never", session),
            _with_cookie(alternative, f"{name}=always", session),
        )
    shares = (replace(main, weight=canary.total - weight), replace(alternative, weight=weight))
    yield dataclasses.replace(rule, route=replace(route, backends=shares))


def _by_header(rule: Rule, canary: Canary, canary_route: Route) -> Iterator[Rule]:
    if canary.pattern and not canary.value:
        match = TextMatch(name=canary.header, value=f".*(?:{canary.pattern}).*", kind="regex")
    else:
        match = TextMatch(name=canary.header, value=canary.value or "always")
    yield with_header(rule, canary_route, match, BY_HEADER)
    if not canary.value and not canary.pattern:
        yield with_header(rule, rule.route, TextMatch(name=canary.header, value="never"), BY_HEADER)


def _by_cookie(rule: Rule, name: str, canary_route: Route, urgency: int) -> Iterator[Rule]:
    for value, target in (("always", canary_route), ("never", rule.route)):
        pattern = rf"(.*;\s*)?{re.escape(name)}={value}(;.*)?"
        yield with_header(rule, target, TextMatch(name="cookie", value=pattern, kind="regex"), urgency)


def _with_cookie(backend: Backend, cookie: str, session: HashBy) -> Backend:
    """Return a backend whose responses set a cookie with the same lifetime as the session cookie."""
    lifetime = [("Max-Age", str(int(session.ttl)))] if session.ttl else []
    attributes = [("Path", session.path), *lifetime, *session.attributes, ("HttpOnly", "")]
    header = "; ".join([cookie, *(f"{name}={value}" if value else name for name, value in attributes)])
    return replace(backend, response_headers=HeaderChanges(add=(("Set-Cookie", header),)))
