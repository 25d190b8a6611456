"""Reads the annotations that make a route's requests wait for a pod, and that name the paths of uptime monitors."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Final

from msgspec.structs import replace

from steersman.document import Document
from steersman.types.proxy import Route
from steersman_common.network.holding import HOLD_REQUESTS, MAX_HOLD_S, MIN_HOLD_S, MONITOR_PATHS, hold_seconds
from steersman_control.ingress.nginx.values import QUOTED_LENGTH

NAMES: Final = (HOLD_REQUESTS, MONITOR_PATHS)
TYPO_SIMILARITY: Final = 0.9  # of whole names, of which the common prefix makes up half
MAX_MONITOR_PATHS: Final = 10
MAX_PATH_LENGTH: Final = 200
PATH: Final = re.compile(r"/[-A-Za-z0-9._~!$&'()+;=:@%/]*")


@dataclass(frozen=True, slots=True)
class Holding:
    """The valid settings of an Ingress, HTTPRoute or GRPCRoute, and a message for each one that is ignored."""

    seconds: float = 0.0
    monitor_paths: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()

    def applied_to(self, route: Route) -> Route:
        """Return the route with these settings, if it forwards requests."""
        if not route.backends or route.status or route.redirect is not None:
            return route
        return replace(route, hold=self.seconds, monitor_paths=self.monitor_paths)


def read(annotations: Mapping[str, str]) -> Holding:
    problems = list(_typos(annotations))
    seconds = hold_seconds(annotations)
    if seconds is None:
        fix = f"write a duration from {MIN_HOLD_S:g}s to {MAX_HOLD_S:g}s, such as 30s"
        problems.append(_invalid(HOLD_REQUESTS, annotations, fix))
    words = (word.strip() for word in annotations.get(MONITOR_PATHS, "").split(","))
    paths = tuple(dict.fromkeys(filter(None, words)))
    if fix := _fix_for_paths(paths):
        problems.append(_invalid(MONITOR_PATHS, annotations, fix))
        paths = ()
    return Holding(seconds or 0.0, paths, tuple(problems))


def without_effect(annotations: Mapping[str, str], reason: str) -> list[str]:
    """Return a message for each of the annotations that an object has, although they cannot apply to it."""
    return [_no_effect(name, reason) for name in NAMES if name in annotations]


def for_external_name(service: str) -> str:
    reason = f"on Service {service}, which leads out of the cluster: requests wait only for the cluster's own pods"
    return _no_effect(HOLD_REQUESTS, reason)


def parent_kinds(route: Document) -> Iterator[str]:
    for parent in (route.get("spec") or {}).get("parentRefs") or ():
        yield parent.get("kind", "Gateway")


def obstacle(kind: str, parents: Iterable[str]) -> str:
    """Say why the annotations cannot apply to an object other than an Ingress, given its parents' kinds, or return ""."""
    if kind not in ("HTTPRoute", "GRPCRoute"):
        return f"on a {kind}: set it on an HTTPRoute, GRPCRoute or Ingress"
    if set(parents) == {"Service"}:
        return "in the mesh: it applies only to requests through a Gateway"
    return ""


def problems_of(kind: str, annotations: Mapping[str, str], parents: Iterable[str]) -> Sequence[str]:
    """Return the warnings for an object other than an Ingress."""
    reason = obstacle(kind, parents)
    return without_effect(annotations, reason) if reason else read(annotations).problems


def is_corrected(message: str, annotations: Mapping[str, str]) -> bool:
    """Return whether a message is one of this module's warnings, and the annotations no longer cause it."""
    for name in NAMES:
        if message.startswith(_no_effect(name, "")):
            return name not in annotations
        if message.startswith(f"annotation {name}: ") or message.endswith(_suggestion(name)):
            return message not in read(annotations).problems
    return False


def _typos(annotations: Mapping[str, str]) -> Iterator[str]:
    for name in NAMES:
        if name not in annotations:
            for typo in get_close_matches(name, annotations, 1, TYPO_SIMILARITY):
                yield f"annotation {typo} is unknown: {_suggestion(name)}"


def _suggestion(name: str) -> str:
    return f"did you mean {name}?"


def _no_effect(name: str, reason: str) -> str:
    return f"annotation {name} has no effect {reason}"


def _fix_for_paths(paths: tuple[str, ...]) -> str:
    if len(paths) > MAX_MONITOR_PATHS:
        return f"list at most {MAX_MONITOR_PATHS} paths"
    if any(len(path) > MAX_PATH_LENGTH for path in paths):
        return f"a path may have at most {MAX_PATH_LENGTH} characters"
    if not all(map(PATH.fullmatch, paths)):
        return "write exact paths without a query or wildcards, separated by commas, such as /healthz,/up"
    return ""


def _invalid(name: str, annotations: Mapping[str, str], fix: str) -> str:
    return f"annotation {name}: {annotations[name][:QUOTED_LENGTH]!r} is ignored: {fix}"
