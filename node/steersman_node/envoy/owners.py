"""Finds the objects that routes come from, so that their authors learn what a node's Envoy has rejected."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from steersman.types.proxy import Route

GATEWAY_API: Final = "gateway.networking.k8s.io/v1"
KINDS: Final = {  # by the first part of a route's name
    "ingress": ("networking.k8s.io/v1", "Ingress"),
    "httproute": (GATEWAY_API, "HTTPRoute"),
    "grpcroute": (GATEWAY_API, "GRPCRoute"),
}

WarnOwner = Callable[[Mapping[str, str], str, str], None]  # a reference to an object, a reason and a message


def ignore_warning(_owner: Mapping[str, str], _reason: str, _message: str) -> None:
    """The default when nothing records events."""


def references(routes: Iterable[Route]) -> Iterator[dict[str, str]]:
    """Yield one reference to each object that owns any of the routes.

    Routes without a UID are skipped.
    """
    for uid, route_name in {route.uid: route.name for route in routes if route.uid}.items():
        prefix, namespace, name = route_name.split("/")[:3]
        if prefix in KINDS:
            api_version, kind = KINDS[prefix]
            yield {"apiVersion": api_version, "kind": kind, "namespace": namespace, "name": name, "uid": uid}
