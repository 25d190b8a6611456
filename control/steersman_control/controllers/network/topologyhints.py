"""Topology aware routing: assigns each endpoint of a Service to a zone, so that most traffic stays in its zone.

A Service enables it with the annotation `service.kubernetes.io/topology-mode: Auto`. Each zone should get endpoints in
proportion to its CPUs. An endpoint serves its own zone, unless that zone has a surplus and another has a shortage. If no
assignment avoids overloading an endpoint, there are no hints, and clients use all endpoints.

Source: KEP-2433, and the numbers of Kubernetes' topology cache.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

from steersman_common.wellknown import TOPOLOGY_HINTS, TOPOLOGY_MODE

ANNOTATIONS: Final = (TOPOLOGY_HINTS, TOPOLOGY_MODE)
OVERLOAD: Final = 0.2  # the fraction by which an endpoint's load may exceed its fair share


def wants_hints(annotations: Mapping[str, str]) -> bool:
    """Whether a Service wants hints; the older annotation takes precedence."""
    mode = next((annotations[name] for name in ANNOTATIONS if name in annotations), "")
    return mode in ("Auto", "auto")


def zones_for(endpoints: Mapping[str, str], cpus: Mapping[str, float]) -> dict[str, str]:
    """Return the zone that each endpoint should serve. The result is empty if no balanced assignment exists.

    Args:
        endpoints: the zone of each ready endpoint, by name.
        cpus: the total CPUs of the ready nodes, by zone.
    """
    if len(cpus) < 2 or len(endpoints) < len(cpus) or not all(zone in cpus for zone in endpoints.values()):
        return {}
    shares = {zone: len(endpoints) * cpu / sum(cpus.values()) for zone, cpu in cpus.items()}
    minimum = {zone: math.ceil(share / (1 + OVERLOAD)) for zone, share in shares.items()}
    if sum(minimum.values()) > len(endpoints):
        return {}
    assigned, home_zones = dict(endpoints), list(endpoints.values())
    shortage = {zone: max(shares[zone], minimum[zone]) - home_zones.count(zone) for zone in sorted(cpus)}
    # Move one endpoint at a time from the zone with the largest surplus to the zone with the largest shortage.
    while True:
        receiver, donor = max(shortage, key=shortage.__getitem__), min(shortage, key=shortage.__getitem__)
        if shortage[receiver] < 0.5 or -shortage[donor] < 0.5 or shortage[receiver] - shortage[donor] < 1:
            return assigned
        moved = min(name for name, zone in assigned.items() if zone == donor and endpoints[name] == donor)
        assigned[moved] = receiver
        shortage[receiver] -= 1
        shortage[donor] += 1
