"""Removes the request headers that a server could take for one that the proxy sets or checks.

CGI, WSGI and PHP read X_Forwarded_For, X-Forwarded_For and X.Forwarded.For as X-Forwarded-For. A client could so forge
its address or its user. Other headers with underscores are the application's own, and arrive.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from google.protobuf.any_pb2 import Any as Packed

from steersman.types.proxy import Backend, Route
from steersman_node.envoy.resources import extension

FILTER: Final = "envoy.filters.http.header_mutation"
SEPARATOR: Final = "[^a-z0-9]"  # Envoy keeps names in lower case


def removals(names: Iterable[str]) -> list[dict[str, object]]:
    """Return the header mutations that remove every other spelling of these names."""
    patterns = sorted({pattern for name in names for pattern in _other_spellings(name.lower())})
    return [{"remove_on_match": {"key_matcher": {"safe_regex": {"regex": "|".join(patterns)}}}}] if patterns else []


def filter_settings(names: Iterable[str]) -> Packed | None:
    """Return the settings of `FILTER` for a route or a host, or None if no name has another spelling."""
    if not (mutations := removals(names)):
        return None
    return extension(
        "envoy.extensions.filters.http.header_mutation.v3.HeaderMutationPerRoute",
        {"mutations": {"request_mutations": mutations}},
    )


def set_by(route: Route) -> Iterator[str]:
    """Yield the request headers that a route sets or removes."""
    holders: tuple[Route | Backend, ...] = (route, *route.backends)
    for holder in holders:
        if (changes := holder.request_headers) is not None:
            yield from (name for name, _ in (*changes.set, *changes.add))
            yield from changes.remove
    if route.external_auth is not None:
        yield from route.external_auth.forward


def checked_by(routes: Iterable[Route]) -> set[str]:
    """Return the headers that choose among a host's routes. Another spelling would reach the backend by another route."""
    return {header.name for route in routes for header in route.match.headers if not header.name.startswith(":")}


def _other_spellings(name: str) -> Iterator[str]:
    """Yield one expression for each separator of a name, in which that separator is another."""
    parts = [SEPARATOR if re.fullmatch(SEPARATOR, character) else character for character in name]
    for index, part in enumerate(parts):
        if part == SEPARATOR:
            yield "".join((*parts[:index], f"[^a-z0-9{re.escape(name[index])}]", *parts[index + 1 :]))
