"""The addresses and ports at which the nodes send traffic to a Service. Pure.

The nodes build their packet rules from this, and the control plane finds out who gets the visitors of an address.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from steersman.types import Service
from steersman.types.core import NodeAddress
from steersman_common.network.holders import held_ports
from steersman_common.network.ipfamilies import FAMILIES, canonical, family_of
from steersman_common.network.nodebalancer import condition_of
from steersman_common.wellknown import HEADLESS_LABEL

# The nodes leave Services with these labels alone.
IGNORED_SERVICE_LABELS: Final = ("service.kubernetes.io/service-proxy-name", HEADLESS_LABEL)


class Destination(NamedTuple):
    """Where a client connects. The address of a node port is the unspecified one of its family."""

    address: str
    protocol: str
    port: int


def is_proxied(service: Service) -> bool:
    """Whether a Service has addresses for the nodes to serve."""
    addressed = service.spec.type != "ExternalName" and not service.headless
    return addressed and not any(label in service.metadata.labels for label in IGNORED_SERVICE_LABELS)


def balancer_addresses(service: Service) -> list[str]:
    """Return a Service's load balancer IPs, except those with ipMode Proxy, whose traffic must reach that proxy.

    A lab's proxy listens on its machine's loopback, which pods cannot reach. So nodes serve those addresses too.
    """
    if service.spec.type != "LoadBalancer":
        return []
    ingress = service.status.load_balancer.ingress
    return [
        address
        for entry in ingress
        if (entry.ip_mode != "Proxy" or _is_of_lab(entry.ip)) and (address := canonical(entry.ip))
    ]


def _is_of_lab(address: str) -> bool:
    return address.startswith("127.") and not address.startswith("127.0.0.")


def external_destinations(service: Service) -> Iterator[Destination]:
    """Yield a Service's load balancer ports, the ports of its `externalIPs`, and its node ports."""
    if not is_proxied(service):
        return
    spec = service.spec
    balancers = balancer_addresses(service)
    if condition_of(service) is not None:
        balancers += [entry.ip for entry in service.status.load_balancer.ingress if entry.ports]
    for family in FAMILIES:
        if spec.cluster_ip and not family.first((spec.cluster_ip, *spec.cluster_ips)):
            continue
        for address in family.addresses(balancers):
            yield from (Destination(address, port.protocol, port.port) for port in held_ports(service, address))
        for address in family.addresses(spec.external_ips):
            yield from (Destination(address, port.protocol, port.port) for port in spec.ports)
        yield from (
            Destination(family.unspecified, port.protocol, port.node_port) for port in spec.ports if port.node_port
        )


def node_aliases(nodes: Iterable[Sequence[NodeAddress]]) -> dict[str, set[str]]:
    """Map each address of a node to the other addresses at which a Service gets its traffic.

    Those are the address of node ports and, for an external address, the internal one. The objects do not show whether a
    router translates an external address, but that is the usual reason to have one.
    """
    aliases: dict[str, set[str]] = {}
    for entries in nodes:
        internal = [entry.address for entry in entries if entry.type == "InternalIP"]
        for entry in entries:
            if address := canonical(entry.address):
                family = family_of(address)
                aliases.setdefault(address, set()).add(family.unspecified)
                if entry.type == "ExternalIP":
                    aliases[address].update(family.addresses(internal))
    return aliases


def with_aliases(destination: Destination, aliases: Mapping[str, set[str]]) -> list[Destination]:
    """Return the destinations at which a Service would get the traffic of this one. `aliases` are `node_aliases`."""
    address = canonical(destination.address)
    return [destination._replace(address=alias) for alias in (address, *sorted(aliases.get(address, ())))]
