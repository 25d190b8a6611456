"""The request counts of the nodes' proxies, which agents report and autoscalers read."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from steersman.types.proxy import Route

REQUESTS_METRIC: Final = "steersman_ingress_requests_total"
RATE_METRICS: Final = ("steersman_ingress_requests_per_second", "steersman_ingress_requests")  # in autoscalers
COUNTED_KINDS: Final = ("ingress", "httproute", "grpcroute")  # the first part of a route's name


class CountedObject(NamedTuple):
    """An Ingress, HTTPRoute or GRPCRoute that the proxies serve.

    Attributes:
        key: identifies it in an agent's report. An object that is created again gets another key.
        backends: the Services ("namespace/name") and ports that its requests go to.
    """

    key: int
    backends: frozenset[tuple[str, str]]

    @property
    def services(self) -> set[str]:
        return {service for service, _port in self.backends}


def counted_objects(routes: Iterable[Route]) -> dict[str, CountedObject]:
    """Group routes by their name, such as "ingress/namespace/name"."""
    by_name: dict[str, list[Route]] = {}
    for route in routes:
        if route.name.partition("/")[0] in COUNTED_KINDS:
            by_name.setdefault(route.name, []).append(route)
    return {name: _counted_object(name, its_routes) for name, its_routes in by_name.items()}


def _counted_object(name: str, routes: list[Route]) -> CountedObject:
    uid = max(route.uid for route in routes)  # redirects have none
    digest = hashlib.blake2b(f"{name}/{uid}".encode(), digest_size=8).digest()
    backends = {(backend.service, backend.port) for route in routes for backend in route.backends if backend.service}
    return CountedObject(int.from_bytes(digest), frozenset(backends))
