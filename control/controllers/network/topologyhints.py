"""Topology aware routing: assigns each endpoint of a Service to a zone, so that most traffic stays in its zone.

A Service asks for it by the annotation `service.kubernetes.io/topology-mode: Auto`. Endpoints are for their own zone; a
zone with more endpoints than its share of the cluster's CPUs calls for lends some to zones with fewer. Where that cannot be
fair there are no hints, and clients go to all endpoints.
Source: KEP-2433, and the numbers of Kubernetes' topology cache.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

ANNOTATIONS: Final = ("service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode")
OVERLOAD: Final = 0.2  # how much more than its share an endpoint may have to carry


def wants_hints(annotations: Mapping[str, str]) -> bool:
    """Whether a Service wants hints; the older annotation takes precedence."""
    mode = next((annotations[name] for name in ANNOTATIONS if name in annotations), "")
    return mode in ("Auto", "auto")


def zones_for(endpoints: Mapping[str, str], cpus: Mapping[str, float]) -> dict[str, str]:
    """The zone whose clients each endpoint is for; nothing where that would not be fair.

    Args:
        endpoints: the zone that each ready endpoint is in, by its name.
        cpus: of the ready nodes, by zone.
    """
    if len(cpus) < 2 or len(endpoints) < len(cpus) or not all(zone in cpus for zone in endpoints.values()):
        return {}
    shares = {zone: len(endpoints) * cpu / sum(cpus.values()) for zone, cpu in cpus.items()}
    least = {zone: math.ceil(share / (1 + OVERLOAD)) for zone, share in shares.items()}
    if sum(least.values()) > len(endpoints):
        return {}
    found, present = dict(endpoints), list(endpoints.values())
    missing = {zone: max(shares[zone], least[zone]) - present.count(zone) for zone in sorted(cpus)}
    while True:
        needy, rich = max(missing, key=missing.__getitem__), min(missing, key=missing.__getitem__)
        if missing[needy] < 0.5 or -missing[rich] < 0.5 or missing[needy] - missing[rich] < 1:
            return found
        lent = min(name for name, zone in found.items() if zone == rich and endpoints[name] == rich)
        found[lent] = needy
        missing[needy] -= 1
        missing[rich] += 1
