"""The addresses behind a Service's port, from its EndpointSlices."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from steersman.types import EndpointSlice, Service
from steersman_common.network.ipfamilies import families_of
from steersman_net.services.rules import reached_inside
from steersman_node.envoy.clusters import port_of


def addresses(
    service: Service | None, port: str, slices: Iterable[EndpointSlice], hostname: str = ""
) -> list[tuple[str, int]]:
    """Return the ready endpoints, or else the ones still serving, as in `steersman_net.services.rules.targets_of`."""
    serving = readiness(service, port, slices, hostname)
    return sorted({address for address, ready in serving if ready} or {address for address, _ in serving})


def readiness(
    service: Service | None, port: str, slices: Iterable[EndpointSlice], hostname: str = ""
) -> list[tuple[tuple[str, int], bool]]:
    """Return each endpoint that serves, and whether it is ready."""
    service_port = port_of(service, port)
    if service is None or service_port is None:
        return []
    return list(_endpoints(service_port.name, _of_one_family(service, slices), hostname))


def pods(slices: Iterable[EndpointSlice], hostname: str = "") -> dict[str, bool]:
    """Return whether each listed pod is ready, by its UID. An endpoint that names no pod is known by its address."""
    is_ready = {}
    for endpoint_slice in slices:
        for endpoint in endpoint_slice.endpoints:
            if hostname in ("", endpoint.hostname):
                uid = endpoint.target_ref.uid if endpoint.target_ref is not None else ""
                is_ready[uid or endpoint.addresses[0]] = endpoint.conditions.ready is not False
    return is_ready


def near(
    service: Service | None, port: str, slices: Iterable[EndpointSlice], node: str, zone: str
) -> list[tuple[str, int]]:
    """Return the endpoints that the Service's cluster IP routes to from this node."""
    service_port = port_of(service, port)
    if service is None or service_port is None:
        return []
    targets = reached_inside(service, service_port, _of_one_family(service, slices), node, zone)
    return [(target.address, target.port) for target in targets]


def _of_one_family(service: Service, slices: Iterable[EndpointSlice]) -> Iterable[EndpointSlice]:
    """Return only the slices of a dual-stack Service's primary IP family, so that each pod is listed once."""
    families = families_of(service)
    if len(families) == 1 or not service.spec.selector:
        return slices
    return [endpoint_slice for endpoint_slice in slices if endpoint_slice.address_type == families[0].name]


def _endpoints(
    port_name: str, slices: Iterable[EndpointSlice], hostname: str
) -> Iterator[tuple[tuple[str, int], bool]]:
    """Address and port of each endpoint that serves, and whether it is ready."""
    for endpoint_slice in slices:
        number = next((port.port for port in endpoint_slice.ports if port.name == port_name), None)
        if number is None or endpoint_slice.address_type == "FQDN":
            continue
        for endpoint in endpoint_slice.endpoints:
            ready, serving = endpoint.conditions.ready is not False, endpoint.conditions.serving is not False
            if (ready or serving) and hostname in ("", endpoint.hostname):
                yield (endpoint.addresses[0], number), ready
