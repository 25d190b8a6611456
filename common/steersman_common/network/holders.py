"""What is in use stays with its holder: the rule for load balancer ports, Ingress hosts and Gateway listeners.

Age cannot decide a conflict, because an old object can be edited to ask for what a newer one uses. So each controller
records what it has granted, where users cannot write, and decides those requests first.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import TypeVar

from steersman.types import Service
from steersman.types.core import ServicePort
from steersman_common.network.ipfamilies import canonical

Request = TypeVar("Request")


def holders_first(requests: Iterable[Request], seniority: Callable[[Request], int | None]) -> list[Request]:
    """Return the order in which to grant requests: holders by their seniority, and then the others as they were given.

    >>> holders_first("abcd", {"d": 1, "c": 2}.get)
    ['d', 'c', 'a', 'b']
    """
    return sorted(requests, key=lambda request: math.inf if (rank := seniority(request)) is None else rank)


def held_ports(service: Service, address: str) -> frozenset[ServicePort]:
    """Return the ports to serve at one of a Service's load balancer addresses: those that its status lists, or else all."""
    listed = {
        (port.protocol, port.port)
        for entry in service.status.load_balancer.ingress
        if entry.ports and canonical(entry.ip) == canonical(address)
        for port in entry.ports
    }
    return frozenset(port for port in service.spec.ports if not listed or (port.protocol, port.port) in listed)
