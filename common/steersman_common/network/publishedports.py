"""The Service behind a Compose service's `ports`.

On machines it has `externalTrafficPolicy: Local`, so that containers see their clients' addresses, as with Docker. For
clients outside the cluster, it then answers only on the nodes that run the service.
"""

from __future__ import annotations

from steersman.types import Service
from steersman_common.annotations import PUBLISHED_ON
from steersman_common.pods.compose import COMPOSE_PROJECT


def is_published_ports(service: Service) -> bool:
    return service.spec.type == "LoadBalancer" and COMPOSE_PROJECT in service.metadata.labels


def recent_nodes(service: Service) -> list[str]:
    """Return the nodes that have run the Service's pods, the most recent first."""
    return [node for node in service.metadata.annotations.get(PUBLISHED_ON, "").split(",") if node]
