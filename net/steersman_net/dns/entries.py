"""What the agent tells the DNS server about Services and about its clients."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from steersman_common.network.ipfamilies import canonical

if TYPE_CHECKING:  # the DNS server's process does not need the API's types
    from steersman.types import EndpointSlice, Service
    from steersman.types.apps import Endpoint, EndpointConditions


@dataclass(frozen=True, slots=True)
class Subset:
    """Endpoints with the same ports. A host is (hostname, address), and a port is (name, protocol, number)."""

    hosts: tuple[tuple[str, str], ...]
    ports: tuple[tuple[str, str, int], ...]


@dataclass(frozen=True, slots=True)
class Entry:
    """A Service as DNS sees it.

    Attributes:
        ports: the declared ports, as (name, protocol, number).
        addresses: the ClusterIPs; a headless Service has none.
        external_name: the target of an ExternalName Service; None for every other Service.
        silent: endpoints on unresponsive nodes that were last reported as serving. They are the fallback for a name
            without ready endpoints.
        aliases: further names in its namespace. They never hide a name that exists otherwise. "GROUP/ALIAS" is a name in
            all namespaces of a DNS group, if the Service's namespace is in that group.
        compose_service: the Compose service whose pods it selects.
        address_of: the headless Services in its namespace whose virtual address it has.
    """

    name: str
    namespace: str
    headless: bool
    addresses: tuple[str, ...] = ()
    ports: tuple[tuple[str, str, int], ...] = ()
    subsets: tuple[Subset, ...] = ()
    external_name: str | None = None
    silent: tuple[Subset, ...] = ()
    aliases: tuple[str, ...] = ()
    compose_service: str | None = None
    address_of: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Client:
    """A pod of a Compose project on this node. One from `compose run` has no `compose_service`.

    A pod with its own `nameservers` for outside names also has `netns`, the path of its network namespace.
    """

    address: str
    namespace: str
    compose_service: str | None = None
    nameservers: tuple[str, ...] = ()
    netns: str | None = None


def entry_of(service: Service, slices: Collection[EndpointSlice]) -> Entry:
    """Build the DNS entry of a Service and its EndpointSlices."""
    from steersman_common.annotations import DNS_ALIASES  # noqa: PLC0415 - loads the API's types
    from steersman_common.network import virtualaddresses  # noqa: PLC0415 - likewise

    spec = service.spec
    publish_not_ready = spec.publish_not_ready_addresses
    if spec.type == "ExternalName":
        slices = ()  # they are left over from its earlier type
    return Entry(
        name=service.name,
        namespace=service.namespace,
        headless=service.headless,
        addresses=()
        if service.headless
        else tuple(filter(None, map(canonical, spec.cluster_ips or (spec.cluster_ip,)))),
        ports=tuple((port.name.lower(), port.protocol.lower(), port.port) for port in spec.ports),
        subsets=_subsets(slices, lambda conditions: publish_not_ready or conditions.ready is not False),
        external_name=spec.external_name if spec.type == "ExternalName" else None,
        silent=_subsets(slices, _is_silent),
        aliases=tuple(service.metadata.annotations.get(DNS_ALIASES, "").lower().replace(",", " ").split()),
        compose_service=virtualaddresses.compose_service(service.namespace, spec.selector),
        address_of=virtualaddresses.names_of(service) if virtualaddresses.is_virtual(service) else (),
    )


def _is_silent(conditions: EndpointConditions) -> bool:
    return conditions.ready is False and bool(conditions.serving) and not conditions.terminating


def _subsets(slices: Iterable[EndpointSlice], include: Callable[[EndpointConditions], bool]) -> tuple[Subset, ...]:
    """Merge slices with the same ports into subsets of sorted, unique endpoints."""
    hosts: dict[tuple[tuple[str, str, int], ...], set[tuple[str, str]]] = {}
    for endpoint_slice in slices:
        if endpoint_slice.address_type == "FQDN":
            continue
        ports = tuple(
            (port.name.lower(), port.protocol.lower(), port.port) for port in endpoint_slice.ports if port.port
        )
        subset_hosts = hosts.setdefault(tuple(sorted(ports)), set())
        for endpoint in endpoint_slice.endpoints:
            if include(endpoint.conditions):
                subset_hosts.update(
                    (_label(endpoint, address), address) for address in map(canonical, endpoint.addresses) if address
                )
    return tuple(Subset(tuple(sorted(endpoints)), ports) for ports, endpoints in sorted(hosts.items()) if endpoints)


def _label(endpoint: Endpoint, address: str) -> str:
    return endpoint.hostname.lower() if endpoint.hostname else address.replace(".", "-").replace(":", "-")
