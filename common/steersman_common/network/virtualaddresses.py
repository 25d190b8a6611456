"""The virtual address of a Compose service: a cluster IP that leads to all ports of its pods, and outlives them.

A program that looks a name up once, as nginx does, keeps a working address through releases and drains. The address
belongs to a ClusterIP Service with the annotation `ADDRESS_OF`, beside the headless Services that have the names. A node
that ignores the annotation answers with pod addresses, so nodes need not agree.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from steersman.types import Pod, Service
from steersman_common.pods.compose import COMPOSE_PROJECT, COMPOSE_SERVICE

ADDRESS_OF: Final = "compose.steersman.io/address-of"  # names of headless Services, separated by commas
# A ClusterIP Service must have a port. The mesh leaves UDP alone, and every proxy mode supports it.
PLACEHOLDER_PORT: Final = {"name": "placeholder", "port": 9, "protocol": "UDP"}


def names_of(service: Service) -> tuple[str, ...]:
    """Return the headless Services whose names resolve to this Service's address, the Compose service's own first."""
    return tuple(service.metadata.annotations.get(ADDRESS_OF, "").replace(",", " ").split())


def is_virtual(service: Service) -> bool:
    """Whether a Service is only there for its address, so that its port means nothing."""
    return ADDRESS_OF in service.metadata.annotations and service.spec.type == "ClusterIP" and not service.headless


def without_placeholder(service: Service) -> Service:
    """Return a virtual address as the headless Service that behaves like it, and any other Service unchanged.

    Both have no ports of their own, and lead to pods that are not ready if there are no others.
    """
    if not is_virtual(service):
        return service
    spec = replace(service.spec, cluster_ip="None", cluster_ips=("None",), ports=(), publish_not_ready_addresses=True)
    return replace(service, spec=spec)


def known_name(service: Service) -> str:
    """Return the name that clients look up to get a Service's cluster IP."""
    return next(iter(names_of(service)), service.name) if is_virtual(service) else service.name


def compose_service(namespace: str, labels: Mapping[str, str]) -> str | None:
    """Identify the Compose service that a pod's labels or a Service's selector name."""
    if COMPOSE_PROJECT not in labels or COMPOSE_SERVICE not in labels:
        return None
    return f"{namespace}/{labels[COMPOSE_PROJECT]}/{labels[COMPOSE_SERVICE]}"


def resolves_like_docker(pod: Pod) -> bool:
    """Whether a pod gets Docker's order of names, and Docker's resolver address. DNS knows a pod by its own address."""
    return COMPOSE_PROJECT in pod.metadata.labels and not pod.spec.host_network
